/** For tests of replacements: a deployment whose hosts run two apps, one of objects and one with `whileLeader`. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { kvApp } from "../../nodehost/apps/index.js";
import type { App } from "../../nodehost/index.js";
import { defineObject, objectApp } from "../../nodehost/objects.js";
import { MasterClient } from "../../shared/client/index.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import type { ShardId } from "../../shared/types/ids.js";
import { BackedUp } from "./backups.js";
import { eventually, HANG_MS } from "./wait.js";

const TICK_MS = 50;

/** Defines an object with a text. Once started, its alarm keeps starting an effect, which reports the object's text. */
function defineNote(paid: string[]) {
  return defineObject("note", {
    initial: () => ({ text: "", count: 0 }),
    commands: {
      set({ state }, text: string) {
        state.text = text;
      },
      add: ({ state }) => ++state.count,
      start: ({ wakeAt, now }) => wakeAt(now + TICK_MS),
    },
    queries: { text: ({ state }) => state.text, count: ({ state }) => state.count },
    alarm({ state, wakeAt, now, start }) {
      start("pay", state.text);
      wakeAt(now + TICK_MS);
    },
    effects: { pay: { run: async (_, text: string) => void paid.push(text) } },
  });
}

export type Note = ReturnType<typeof defineNote>;

export class Tenants {
  readonly b: BackedUp;
  readonly masters: MasterClient;
  /** The texts that the effects of notes have reported, in order. */
  readonly paid: readonly string[];
  /** The runs of `whileLeader` of the app "kv", in the order of their starts. */
  readonly runs: readonly { readonly shardId: ShardId; readonly signal: AbortSignal }[];
  readonly #apps: readonly App[];

  private constructor(b: BackedUp, apps: readonly App[], paid: Tenants["paid"], runs: Tenants["runs"]) {
    this.b = b;
    this.#apps = apps;
    this.paid = paid;
    this.runs = runs;
    const addresses = b.d.members.map(({ apiAddress }) => apiAddress);
    this.masters = new MasterClient(addresses, {}, { timeoutMs: HANG_MS });
  }

  static async open(t: TestContext, hosts: number): Promise<Tenants> {
    const paid: string[] = [];
    const runs: Tenants["runs"][number][] = [];
    const kv: App = { ...kvApp(), whileLeader: ({ shardId, signal }) => void runs.push({ shardId, signal }) };
    const apps = [kv, objectApp("notes", [defineNote(paid)])];
    const tenants = new Tenants(await BackedUp.open(t, { hosts: 0 }), apps, paid, runs);
    t.after(() => tenants.masters.close());
    await Promise.all(Array.from({ length: hosts }, (_, i) => tenants.openHost(i)));
    await eventually("all hosts are up, at the newest feature level", async () => {
      const status = await tenants.masters.status();
      return status.hosts["up"] === hosts && status.featureLevel === FEATURE_LEVEL_MAX;
    });
    return tenants;
  }

  async openHost(i: number): Promise<void> {
    await this.b.openHost(i, { apps: this.#apps });
  }

  /** Creates a shard of the app "kv" with up to three voters, and stores `plan` under the key "plan". */
  async shard(name: string, plan: string): Promise<ShardId> {
    const options = { app: "kv", name, key: name, voters: Math.min(3, this.b.hosts.length) };
    const shardId = await eventually("a shard", () => this.masters.createShard(options));
    await this.masters.waitForShards([shardId]);
    await this.b.d.put(shardId, "plan", plan);
    return shardId;
  }

  /** Creates a keyspace of notes with up to three voters, and resolves to a function that returns its objects. */
  async keyspace(name: string, shards: number) {
    const options = { app: "notes", shards, voters: Math.min(3, this.b.hosts.length) };
    await eventually("a keyspace", () => this.masters.createKeyspace(name, options).then(() => true));
    const client = await eventually("its shards", () => this.b.connect(name));
    return (key: string) => client.object<Note>("note", key);
  }

  /** Runs a command that must fail, and resolves to its error output. */
  async fails(...args: readonly string[]): Promise<string> {
    const { code, out, err } = await this.b.run(...args);
    assert.notEqual(code, 0, `${args.join(" ")}: ${out}`);
    return err;
  }
}
