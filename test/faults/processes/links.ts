/**
 * The network between the host processes on one machine, without root: hosts connect to each other through proxies in
 * this process. The Hello message of a connection identifies the host that opened it. A cut link keeps its connections
 * open but carries no data, also on new connections, so neither end notices the cut.
 */
import { connect, createServer, type Server, type Socket } from "node:net";
import { FRAME_HEADER_BYTES, FrameReader } from "../../../nodehost/transport/frame.js";
import { HANDSHAKE_FRAME_BYTES_MAX, readHello } from "../../../nodehost/transport/hello.js";
import { ByteReader } from "../../../shared/codec/bytes.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import type { Cleanup } from "../../kit/cleanup.js";

const LOCAL = "127.0.0.1";

/** A connection that host `from` opened to host `to`. Answers on the same connection belong to this direction too. */
interface Connection {
  readonly from: number;
  readonly to: number;
  readonly inbound: Socket;
  readonly outbound: Socket;
  /** One end closed while the link was cut; the other end learns this when the link is healed. */
  isBroken: boolean;
}

export class Links {
  readonly #ports: readonly number[];
  readonly #servers: readonly Server[];
  readonly #addresses: string[] = [];
  readonly #connections = new Set<Connection>();
  readonly #cuts = new Set<string>();
  readonly #crc32 = createRealEnv().crc32;

  private constructor(ports: readonly number[]) {
    this.#ports = ports;
    this.#servers = ports.map((_, to) => createServer((socket) => this.#greet(socket, to)));
  }

  /** `ports` are the ports on which the hosts listen on 127.0.0.1. */
  static async open(cleanup: Cleanup, ports: readonly number[]): Promise<Links> {
    const links = new Links(ports);
    cleanup.add(() => links.#close());
    for (const server of links.#servers) {
      await new Promise<void>((resolve, reject) => {
        server.once("error", reject).listen(0, LOCAL, resolve);
      });
      const address = server.address();
      if (address === null || typeof address === "string") throw new TypeError("a TCP server has a port");
      links.#addresses.push(`${LOCAL}:${address.port}`);
    }
    return links;
  }

  /** The address at which the other hosts reach host i. */
  address(i: number): string {
    const found = this.#addresses[i];
    if (found === undefined) throw new RangeError(`no host ${i}`);
    return found;
  }

  cut(from: number, to: number): void {
    this.#cuts.add(`${from} ${to}`);
    for (const connection of this.#connections) {
      if (connection.from !== from || connection.to !== to) continue;
      connection.inbound.pause();
      connection.outbound.pause();
    }
  }

  /**
   * Undoes all cuts. With `reset` the connections are reset; otherwise they continue with the bytes that were in
   * flight.
   */
  heal(reset: boolean): void {
    const isCut = ({ from, to }: Connection): boolean => this.#cuts.has(`${from} ${to}`);
    const cut = [...this.#connections].filter(isCut);
    this.#cuts.clear();
    for (const connection of cut) {
      if (reset || connection.isBroken) this.#end(connection);
      connection.outbound.uncork();
      connection.inbound.resume();
      connection.outbound.resume();
    }
  }

  #greet(socket: Socket, to: number): void {
    const chunks: Buffer[] = [];
    const onFrame = (_kind: number, frame: Uint8Array): boolean => {
      const { hello } = readHello(new ByteReader(frame, FRAME_HEADER_BYTES));
      socket.off("data", onData);
      this.#join(socket, { from: this.#addresses.indexOf(hello.raftAddress), to, said: Buffer.concat(chunks) });
      return false;
    };
    const reader = new FrameReader(this.#crc32, { onFrame }, HANDSHAKE_FRAME_BYTES_MAX);
    const onData = (chunk: Buffer): void => {
      chunks.push(chunk);
      reader.push(chunk);
    };
    socket.setNoDelay(true).on("data", onData);
    // Every error is followed by "close".
    socket.on("error", () => {});
  }

  #join(inbound: Socket, dialed: { readonly from: number; readonly to: number; readonly said: Buffer }): void {
    const { from, to, said } = dialed;
    if (from === -1) throw new Error("a host that is not part of the test dialed");
    const outbound = connect({ port: this.#ports[to] ?? 0, host: LOCAL, noDelay: true });
    const connection: Connection = { from, to, inbound, outbound, isBroken: false };
    this.#connections.add(connection);
    outbound.on("error", () => {});
    this.#carry(connection, inbound, outbound);
    this.#carry(connection, outbound, inbound);
    if (this.#isCut(connection)) {
      inbound.pause();
      outbound.pause();
      outbound.cork();
    }
    outbound.write(said);
  }

  #carry(connection: Connection, source: Socket, target: Socket): void {
    source.on("data", (chunk: Buffer) => {
      if (!target.write(chunk)) source.pause();
    });
    target.on("drain", () => {
      if (!this.#isCut(connection)) source.resume();
    });
    source.on("close", () => {
      connection.isBroken = true;
      if (!this.#isCut(connection)) this.#end(connection);
    });
  }

  #isCut({ from, to }: Connection): boolean {
    return this.#cuts.has(`${from} ${to}`);
  }

  #end(connection: Connection): void {
    this.#connections.delete(connection);
    connection.inbound.destroy();
    connection.outbound.destroy();
  }

  #close(): void {
    for (const server of this.#servers) server.close();
    for (const connection of this.#connections) this.#end(connection);
  }
}
