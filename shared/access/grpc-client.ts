/**
 * The gRPC client of one address, which opens its sockets itself. grpc-js never gives up one that gets no answer, not
 * even when the channel is closed. So a vanished machine would keep a finished program alive for two minutes, one that
 * is frozen in the TLS handshake for good, and after a long outage the kernel would try to connect only once a minute.
 *
 * This file uses members of grpc-js that have no public type. `package.json` pins the version, and
 * `grpc-client.test.ts` fails if they change.
 */
import { connect, type NetConnectOpts, type Socket } from "node:net";
import { type ChannelOptions, Client, connectivityState } from "@grpc/grpc-js";
import { CHANNEL_OPTIONS } from "../wire/channel.js";
import type { Access } from "./client.js";

const CONNECT_MS = 10_000;

interface Connector {
  tcpConnect(address: NetConnectOpts, options: ChannelOptions): Promise<Socket>;
}

interface SubchannelPool {
  getOrCreateSubchannel(...parts: unknown[]): { readonly connector: Connector };
}

export class GrpcClient extends Client {
  readonly #sockets = new Set<Socket>();
  #isDestroyed = false;

  /** Connects at the first call. */
  constructor(address: string, access: Access) {
    const { credentials, options: own } = access.channel(address);
    super(address, credentials, { ...CHANNEL_OPTIONS, ...own });
    const channel = this.getChannel() as unknown as { internalChannel: { subchannelPool: SubchannelPool } };
    const pool = channel.internalChannel.subchannelPool;
    const create = pool.getOrCreateSubchannel.bind(pool);
    pool.getOrCreateSubchannel = (...parts) => {
      const subchannel = create(...parts);
      const { connector } = subchannel;
      const { tcpConnect } = Object.getPrototypeOf(connector) as Connector;
      connector.tcpConnect = (target, options) =>
        "grpc.http_connect_target" in options ? tcpConnect.call(connector, target, options) : this.#connect(target);
      return subchannel;
    };
  }

  get isConnected(): boolean {
    return this.getChannel().getConnectivityState(false) === connectivityState.READY;
  }

  /** Lets open calls finish, and gives up a connection that is not established yet. */
  override close(): void {
    if (this.isConnected) super.close();
    else this.destroy();
  }

  /** Closes without waiting for the other side. */
  destroy(): void {
    super.close();
    this.#isDestroyed = true;
    for (const socket of this.#sockets) socket.destroy();
  }

  #connect(address: NetConnectOpts): Promise<Socket> {
    return new Promise((resolve, reject) => {
      if (this.#isDestroyed) throw new Error("the channel is closed");
      const socket = connect({ ...address, timeout: CONNECT_MS });
      const giveUp = (): void => void socket.destroy(new Error(`no answer within ${CONNECT_MS} ms`));
      this.#sockets.add(socket);
      socket.once("timeout", giveUp).once("error", reject);
      socket.once("connect", () => resolve(socket.setTimeout(0).off("timeout", giveUp)));
      socket.once("close", () => {
        this.#sockets.delete(socket);
        reject(new Error("the socket was closed"));
      });
    });
  }
}
