/**
 * Readers of a simulated cluster that watch a key, on one random host after the other. No reader ever goes back in
 * time: each value continues the one before, also on another host and after crashes. The first value of each watch is a
 * linearizable read of the history. In the end every reader has the newest value.
 */
import { decodeKvAnswer, encodeKvQuery, encodeKvText } from "../../../nodehost/apps/index.js";
import type { NodeHost } from "../../../nodehost/index.js";
import type { Random } from "../../../shared/env/env.js";
import type { History } from "./history.js";
import { SHARD, type SimCluster } from "./sim-cluster.js";

interface Reader {
  readonly id: number;
  readonly key: string;
  host: NodeHost | undefined;
  /** Number of the current watch. An earlier one may hang on a host that crashed. */
  watch: number;
  content: string;
  index: number;
}

export class Watchers {
  readonly problems: string[] = [];
  /** Number of values that readers got after the first one of a watch. */
  changes = 0;
  readonly #cluster: SimCluster;
  readonly #history: History;
  readonly #random: Pick<Random, "next" | "int">;
  readonly #readers: Reader[] = [];
  #running = true;

  constructor(cluster: SimCluster, history: History, random: Pick<Random, "next" | "int">) {
    this.#cluster = cluster;
    this.#history = history;
    this.#random = random;
  }

  start(count: number, keys: readonly string[]): void {
    for (let id = 0; id < count; id++) {
      const reader = { id, key: keys[id % keys.length] ?? "", host: undefined, watch: 0, content: "", index: 0 };
      this.#readers.push(reader);
      void this.#follow(reader);
    }
  }

  /** Whether every reader has the final content of its key. */
  isCurrent(final: ReadonlyMap<string, string>): boolean {
    return this.#readers.every(({ key, content }) => content === final.get(key));
  }

  stop(): void {
    this.#running = false;
  }

  /** Restarts the watches on a crashed host, because they would never get another value. */
  hostDied(host: NodeHost | undefined): void {
    for (const reader of this.#readers) if (reader.host === host && host !== undefined) void this.#follow(reader);
  }

  async #follow(reader: Reader): Promise<void> {
    reader.watch += 1;
    const { watch } = reader;
    while (this.#running && reader.watch === watch) {
      reader.host = undefined;
      await this.#sleep(this.#random.next() * 100);
      reader.host = this.#cluster.machine(this.#random.int(this.#cluster.machines.length)).host;
      if (reader.host !== undefined) await this.#watchOnce(reader, reader.host);
    }
  }

  async #watchOnce(reader: Reader, host: NodeHost): Promise<void> {
    const { key, watch } = reader;
    const leaveAfter = 1 + this.#random.int(20);
    const read = this.#history.begin("read", key, "");
    let count = 0;
    try {
      const query = encodeKvQuery({ op: "get", key: encodeKvText(key) });
      for await (const { value, index } of host.watch(SHARD, query, { after: reader.index, timeoutMs: 1_000 })) {
        if (reader.watch !== watch) return;
        const content = value instanceof Uint8Array ? Buffer.from(decodeKvAnswer(value).bytes).toString("utf8") : "";
        if (count === 0) {
          read.seen = content;
          this.#history.end(read, "ok", "first value of a watch");
        } else this.changes += 1;
        count += 1;
        this.#check(reader, content, index);
        if (count === leaveAfter && this.#running) return;
        await this.#sleep(this.#random.next() < 0.2 ? 100 : 1);
      }
    } catch (error) {
      if (count === 0) this.#history.end(read, "no", String(error));
    }
  }

  #check(reader: Reader, content: string, index: number): void {
    const { id, key } = reader;
    if (!content.startsWith(reader.content) || index < reader.index) {
      const [before, now] = [reader.content, content].map((text) => text.slice(-40));
      this.problems.push(`reader ${id} of ${key} went back: ${before} at ${reader.index}, then ${now} at ${index}`);
    }
    reader.content = content;
    reader.index = index;
    this.#cluster.world.note(`watch ${id} ${index} ${content.length}`);
  }

  #sleep(forMs: number): Promise<void> {
    return new Promise((resolve) => this.#cluster.env.timers.after(forMs, resolve));
  }
}
