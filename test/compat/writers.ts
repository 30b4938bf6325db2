/**
 * Clients that append to keys of kv shards and read them while processes are replaced. They record a history for the
 * linearizability checker, which detects an append that is lost, applied twice or read too late.
 */
import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import type { Deadline } from "../../deploy/cli/local/deadline.js";
import {
  decodeKvAnswer,
  decodeKvNumber,
  encodeKvCommand,
  encodeKvQuery,
  encodeKvText,
  KvStatus,
} from "../../nodehost/apps/index.js";
import type { ProposeAnswer, ShardClient } from "../../shared/client/index.js";
import { checkLinearizable } from "../kit/linearizability/checker.js";
import type { Operation } from "../kit/linearizability/history.js";
import { type KvInput, type KvOutput, kvModel } from "../kit/linearizability/models.js";

/** Pause between two rounds of a writer, because starting processes needs the processors. */
const THINK_MS = 100;
const WRITE_TIMEOUT_MS = 5_000;
/** Reads, and writes with a session, are repeated until they are answered. */
const LONG_TIMEOUT = { timeoutMs: 120_000 };

interface Writer {
  readonly client: ShardClient;
  readonly shardId: number;
  readonly hasSession: boolean;
  readonly propose: (command: Uint8Array) => Promise<ProposeAnswer>;
  answered: number;
}

export class Writers {
  readonly history: Operation<KvInput, KvOutput>[] = [];
  /** Part of the names of keys written from now on, so that a violation shows the phase in which it happened. */
  phase = "";
  readonly #writers: Writer[] = [];
  readonly #running: Promise<void>[] = [];
  #processes = 0;
  #serial = 0;
  #stopped = false;

  /** Starts two writers for the shard, one of them with a session. */
  async start(client: ShardClient, shardId: number): Promise<void> {
    const session = await client.withSession(shardId, LONG_TIMEOUT);
    const common = { client, shardId, answered: 0 };
    const once = (command: Uint8Array) => client.propose(shardId, command, { timeoutMs: WRITE_TIMEOUT_MS });
    const safely = (command: Uint8Array) => session.propose(command, LONG_TIMEOUT);
    for (const writer of [
      { ...common, hasSession: false, propose: once },
      { ...common, hasSession: true, propose: safely },
    ]) {
      this.#writers.push(writer);
      const running = this.#write(writer);
      running.catch(() => {}); // `stop` and `awaitAnswers` reject with it
      this.#running.push(running);
    }
  }

  /** Resolves when every writer has received another answer. */
  async awaitAnswers(limit: Deadline): Promise<void> {
    const before = this.#writers.map(({ answered }) => answered);
    const isAnswered = () => this.#writers.every(({ answered }, i) => answered > (before[i] ?? 0));
    await Promise.race([limit.until("every client writes", isAnswered), Promise.all(this.#running)]);
  }

  /** Resolves when no call is open. Rejects if a call ended with an error that is not allowed. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#running);
  }

  /** Reads every key once more through this client. */
  async readAll(client: ShardClient): Promise<void> {
    const process = ++this.#processes;
    for (const key of new Set(this.history.map((operation) => operation.key))) await this.#read(process, client, key);
  }

  /** Stops the writers, reads every key through each client, and asserts that the history is linearizable. */
  async stopAndCheck(...clients: readonly ShardClient[]): Promise<void> {
    await this.stop();
    for (const client of clients) await this.readAll(client);
    const { verdict, keys } = checkLinearizable(kvModel, this.history);
    const bad = keys.filter((key) => key.verdict !== "linearizable").map((key) => key.key);
    assert.equal(verdict, "linearizable", bad.join(", "));
  }

  async #write(writer: Writer): Promise<void> {
    let process = ++this.#processes;
    while (!this.#stopped) {
      const key = `${writer.shardId} ${this.phase}`;
      if (await this.#append(process, writer, key)) writer.answered += 1;
      else process = ++this.#processes;
      await this.#read(process, writer.client, key);
      await pause(THINK_MS);
    }
  }

  /** Returns false if the outcome is unknown. */
  async #append(process: number, writer: Writer, key: string): Promise<boolean> {
    const value = `(${++this.#serial})`;
    const call = { process, key, input: { op: "append", value } as const, callMs: performance.now() };
    const command = encodeKvCommand({ op: "append", key: encodeKvText(key), value: encodeKvText(value) });
    try {
      const answer = await writer.propose(command);
      if (answer.value !== KvStatus.Ok) throw new Error(`kv answered status ${answer.value}`);
      const output = { op: "append", length: decodeKvNumber(answer.data) } as const;
      this.history.push({ ...call, output, returnMs: performance.now() });
      return true;
    } catch (error) {
      // Two builds have different error classes; only the fields are the same.
      const outcome = error instanceof Error && "outcome" in error ? error.outcome : undefined;
      if (writer.hasSession || outcome === undefined) throw error;
      if (outcome === "unknown") this.history.push({ ...call, output: undefined, returnMs: 0 });
      return outcome !== "unknown";
    }
  }

  async #read(process: number, client: ShardClient, key: string): Promise<void> {
    const callMs = performance.now();
    const query = encodeKvQuery({ op: "get", key: encodeKvText(key) });
    const bytes = await client.read(Number.parseInt(key, 10), query, LONG_TIMEOUT);
    const { found, bytes: value } = decodeKvAnswer(bytes ?? new Uint8Array(1));
    const output = { op: "get", value: found ? Buffer.from(value).toString() : null } as const;
    this.history.push({ process, key, input: { op: "get" }, output, callMs, returnMs: performance.now() });
  }
}
