/** One process of the bare pipeline, driven like any measured system (load/serve.ts). Argument: its directory. */
import { createHash } from "node:crypto";
import { mkdirSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import * as path from "node:path";
import { pause } from "../load/load.js";
import { serve } from "../load/serve.js";
import type { CallbackClients, Ended, System } from "../load/system.js";
import type { Counters, Plan, StateReport } from "../plan.js";
import { Pipeline } from "./pipeline.js";

class BareSystem implements System<number> {
  readonly #pipeline: Pipeline;
  readonly #server: Server;

  constructor(pipeline: Pipeline, server: Server) {
    this.#pipeline = pipeline;
    this.#server = server;
  }

  led(): number[] {
    return this.#pipeline.groups.map((group) => group.id).filter((id) => this.#pipeline.leads(id));
  }

  put(groupId: number, payload: Uint8Array): Promise<number> {
    return new Promise((resolve) => this.#pipeline.propose(groupId, payload, resolve));
  }

  /** Returns one promise for all results, like a batch of the library. */
  putBatch(groupId: number, payloads: readonly Uint8Array[]): Promise<number> {
    return new Promise((resolve) => {
      const results: { readonly value: number }[] = [];
      const settle = (value: number): void => {
        results.push({ value });
        if (results.length === payloads.length) resolve(value);
      };
      for (const payload of payloads) this.#pipeline.propose(groupId, payload, settle);
    });
  }

  ended(value: number): Ended {
    return value > 0 ? "done" : "failed";
  }

  /** The pipeline has no reads. */
  read(): Promise<Ended> {
    return Promise.resolve("failed");
  }

  drive(groupId: number, clients: CallbackClients): void {
    const { payloads } = clients;
    for (let client = 0; client < clients.count; client++) {
      let at = client;
      const settle = (): void => {
        clients.done(client);
        if (clients.stopped()) return;
        at = (at + 1) % payloads.length;
        this.#pipeline.propose(groupId, payloads[at] ?? EMPTY, settle);
      };
      this.#pipeline.propose(groupId, payloads[at] ?? EMPTY, settle);
    }
  }

  counters(): Counters {
    return { fsyncs: this.#pipeline.wal.writes, walBytes: this.#pipeline.wal.bytes };
  }

  state(): StateReport {
    const hash = createHash("sha256");
    let applied = 0;
    for (const { store } of this.#pipeline.groups) {
      applied += store.count;
      hash.update(store.hash());
    }
    return { applied, hash: hash.digest("hex") };
  }

  async close(): Promise<void> {
    this.#pipeline.close();
    this.#server.close();
  }
}

const EMPTY = new Uint8Array(0);

/** The process with the lower index connects, and sends its index as the first byte. */
async function mesh(pipeline: Pipeline, accepted: Socket[], index: number, members: readonly string[]): Promise<void> {
  for (let peer = index + 1; peer < members.length; peer++) {
    const [host = "", port = ""] = (members[peer] ?? "").split(":");
    const socket = connect(Number(port), host);
    await new Promise<void>((resolve, reject) => socket.once("connect", resolve).once("error", reject));
    socket.write(Uint8Array.of(index));
    pipeline.connect(peer, socket);
  }
  while (!pipeline.connected) {
    for (const socket of accepted.splice(0)) {
      const who = await new Promise<Buffer>((resolve) =>
        socket.once("readable", () => resolve(socket.read(1) ?? Buffer.of(index))),
      );
      pipeline.connect(who[0] ?? index, socket);
    }
    await pause(5);
  }
}

async function main(): Promise<void> {
  const [dir = ""] = process.argv.slice(2);
  mkdirSync(dir, { recursive: true });
  const accepted: Socket[] = [];
  const server = createServer((socket) => accepted.push(socket));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  await serve({
    address: `127.0.0.1:${port}`,
    start: async (index: number, members: readonly string[], plan: Plan) => {
      const pipeline = new Pipeline(index, plan, path.join(dir, "wal"));
      await mesh(pipeline, accepted, index, members);
      return new BareSystem(pipeline, server);
    },
  });
}

await main();
