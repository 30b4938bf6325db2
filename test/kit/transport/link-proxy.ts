/** A TCP proxy on loopback that carries one host's connections to another host, and can fail in several ways. */
import { connect, type Socket } from "node:net";
import { parseAddress } from "../../../nodehost/transport/address.js";
import { closeRaw, rawServer } from "./tcp-kit.js";

export class LinkProxy {
  address = "";
  /** While true, each new connection is accepted and then closed, as if the host behind the proxy had ended. */
  refuses = false;
  #raw: Awaited<ReturnType<typeof rawServer>> | undefined;

  static async open(target: string): Promise<LinkProxy> {
    const proxy = new LinkProxy();
    proxy.#raw = await rawServer((near) => (proxy.refuses ? near.destroy() : forward(near, target)));
    proxy.address = proxy.#raw.address;
    return proxy;
  }

  /** Closes the open connections. */
  reset(): void {
    for (const socket of this.#raw?.sockets.splice(0) ?? []) socket.destroy();
  }

  /** Closes the open connections, and refuses new ones until `refuses` is cleared. */
  cut(): void {
    this.refuses = true;
    this.reset();
  }

  async close(): Promise<void> {
    if (this.#raw !== undefined) await closeRaw(this.#raw);
  }
}

function forward(near: Socket, target: string): void {
  const far = connect({ ...parseAddress(target), noDelay: true }).on("error", () => {});
  near.setNoDelay().pipe(far).pipe(near);
  near.once("close", () => far.destroy());
  far.once("close", () => near.destroy());
}
