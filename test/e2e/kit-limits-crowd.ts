/** A call stream that keeps a given number of commands open on a host. Unlike a client, it neither queues nor retries. */
import { once } from "node:events";
import { Client, credentials } from "@grpc/grpc-js";
import { encodeValue } from "../../nodehost/objects.js";
import type { ObjectCall } from "../../shared/objects/port.js";
import { CALLS_STREAM_METHOD, errorFromWire, type Received } from "../../shared/wire/index.js";
import { eventually, HANG_MS } from "../kit/wait.js";

type Command = Pick<ObjectCall, "shardId" | "type" | "key" | "name" | "args">;

export class CrowdStream {
  /** The number of calls that the host has allowed at first. */
  window = 0;
  wanted = 0;
  open = 0;
  done = 0;
  readonly errors: string[] = [];
  readonly #name = crypto.randomUUID();
  readonly #command: Command;
  readonly #client: Client;
  readonly #duplex;
  readonly #queries = new Set<number>();
  #lastId = 0;

  private constructor(address: string, command: Command) {
    this.#command = command;
    this.#client = new Client(address, credentials.createInsecure());
    this.#duplex = this.#client.makeBidiStreamRequest(
      CALLS_STREAM_METHOD.path,
      CALLS_STREAM_METHOD.requestSerialize,
      CALLS_STREAM_METHOD.responseDeserialize,
    );
    this.#duplex.on("data", (reply: Received.CallsReply) => this.#take(reply));
    this.#duplex.on("error", (error) => this.errors.push(String(error)));
  }

  /** Resolves when the host has granted a window. */
  static async open(address: string, command: Command): Promise<CrowdStream> {
    const stream = new CrowdStream(address, command);
    await once(stream.#duplex, "data");
    return stream;
  }

  /** Sends commands until so many are open, and another one for each that is answered. */
  keepOpen(count: number): void {
    this.wanted = count;
    const calls = [];
    for (; this.open < count; this.open++) {
      const id = ++this.#lastId;
      const callId = { client: this.#name, number: id, latestMs: Date.now() + 270_000, confirmed: 0 };
      calls.push({ id, objectCall: { ...this.#command, callId, timeoutMs: HANG_MS } });
    }
    if (calls.length > 0) this.#duplex.write({ calls });
  }

  /** Resolves when the host has begun all commands that were sent so far. */
  async arrived(): Promise<void> {
    const id = ++this.#lastId;
    const query = { ...this.#command, name: "counted", args: encodeValue([], "arguments"), timeoutMs: HANG_MS };
    this.#queries.add(id);
    this.#duplex.write({ calls: [{ id, objectCall: query }] });
    await eventually("a query is answered", () => !this.#queries.has(id), HANG_MS);
  }

  close(): void {
    this.#duplex.cancel();
    this.#client.close();
  }

  #take({ answers, windowCalls }: Received.CallsReply): void {
    this.window ||= windowCalls;
    for (const { id, error } of answers) {
      if (this.#queries.delete(id)) continue;
      this.open -= 1;
      const failure = error ? errorFromWire(error) : undefined;
      if (failure === undefined) this.done += 1;
      else this.errors.push(`${failure.code} ${failure.outcome}: ${failure.message}`);
    }
    this.keepOpen(this.wanted);
  }
}
