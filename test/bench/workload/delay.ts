/** A TCP relay that adds latency without root. It does not model bandwidth, packet loss or TCP's congestion window. */
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";

/** A delayed server listens here, and advertises the same port on 127.0.0.1. Only Linux has this address by default. */
export const DELAYED_HOST = "127.0.0.2";

/** Relays `port` from 127.0.0.1 to `DELAYED_HOST` until this process exits. */
export async function delayPort(port: number, roundTripMs: number): Promise<void> {
  const server = createServer({ noDelay: true }, (client) => {
    const upstream = connect({ host: DELAYED_HOST, port, noDelay: true });
    forward(client, upstream, roundTripMs / 2);
    forward(upstream, client, roundTripMs / 2);
  });
  await once(server.listen(port, "127.0.0.1").unref(), "listening");
}

/** Timers of equal duration fire in the order of their creation, so the chunks stay in order. */
function forward(from: Socket, to: Socket, delayMs: number): void {
  from.on("data", (chunk) => setTimeout(() => to.write(chunk), delayMs));
  from.on("close", () => setTimeout(() => to.end(), delayMs));
  from.on("error", () => to.destroy());
}
