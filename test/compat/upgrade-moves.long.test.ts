/**
 * Replicas move throughout a rolling upgrade from 0.9, the last release without joint consensus. No host of that release
 * may receive a joint change: not during the upgrade, not after a rollback, and not if it has missed the rise of the
 * feature level.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { HostInfoFetcher } from "../../deploy/cli/demo/demo-verify.js";
import type { Deadline } from "../../deploy/cli/local/deadline.js";
import { ShardClient, ShardRegistry } from "../../shared/client/index.js";
import { EntryType } from "../../shared/raft/block.js";
import { decodeConfigChange } from "../../shared/raft/membership-codec.js";
import { REQUIRED_FEATURE_LEVELS } from "../../shared/types/features.js";
import { limitOf, MAIN } from "../kit/end-to-end.js";
import { HOSTS, MASTERS, MixedDeployment, type Name, SPARES } from "./deployment.js";
import { oldBuild } from "./old-build.js";
import { Writers } from "./writers.js";

const ALL_HOSTS = [...HOSTS, ...SPARES];
const SHARD_IDS = [1, 2, 3];

class Moves {
  readonly views = new HostInfoFetcher();
  readonly #deployment: MixedDeployment;
  readonly #limit: Deadline;

  constructor(deployment: MixedDeployment, limit: Deadline) {
    this.#deployment = deployment;
    this.#limit = limit;
  }

  /** Begins a move of one voter of each shard, to the first of the hosts that has none. Resolves to the operations. */
  begin(targets: readonly Name[], shardIds = SHARD_IDS): Promise<number[]> {
    const { control } = this.#deployment;
    const move = async (shardId: number): Promise<number> => {
      const hostIds = await control.hostIds(targets.map((name) => this.#deployment.raftAddress(name)));
      const members = (await control.shard(shardId)).replicas.map(({ hostId }) => hostId);
      const to = hostIds.find((hostId) => !members.includes(hostId)) ?? "";
      const [from = ""] = members.toSorted((a, b) => hostIds.indexOf(b) - hostIds.indexOf(a));
      return (await control.moveReplica(shardId, { from, to })).operationId;
    };
    return Promise.all(shardIds.map((id) => this.#limit.until(`shard ${id} moves`, () => move(id), { everyMs: 200 })));
  }

  async finish(operationIds: readonly number[]): Promise<void> {
    for (const id of operationIds) {
      const ended = await this.#limit.until(`move ${id} ends`, () => this.#deployment.control.waitForOperation(id));
      assert.equal(ended.state, "done", ended.detail);
    }
  }

  /** Afterwards every shard has a voter on the first of the hosts. */
  async run(...targets: readonly Name[]): Promise<void> {
    await this.finish(await this.begin([...new Set([...targets, ...ALL_HOSTS])]));
  }

  /** Counts the joint changes in the logs of a host. These logs are too short to be compacted. */
  jointChangesOn(name: Name): Promise<number> {
    const client = this.views.client(this.#deployment.apiAddress(name));
    return this.#limit.until(`the logs of ${name}`, async () => {
      let count = 0;
      for (const { shardId, commit = 0, fault } of (await client.info()).clusterInfo) {
        if (fault !== "" || commit === 0) continue;
        const { entries } = await client.queryRaftLog(shardId, { firstIndex: 1, lastIndex: commit + 1 });
        assert.equal(entries.length, commit);
        const changes = entries.filter(({ type }) => type === EntryType.ConfigChange);
        count += changes.filter(({ command }) => decodeConfigChange(command).replaces !== undefined).length;
      }
      return count;
    });
  }
}

test("moves continue during an upgrade from 0.9, and its hosts receive no joint change", async (t) => {
  const [limit, writers, { main: old }] = [limitOf(t), new Writers(), await oldBuild("99555bc6")];
  const deployment = await MixedDeployment.start(t, old, limit, { withSpares: true });
  const { control } = deployment;
  const moves = new Moves(deployment, limit);
  const ask = <T>(call: () => Promise<T>) => limit.until("the masters answer", async () => ({ answer: await call() }));
  await ask(() => control.createShards(SHARD_IDS.length, { key: "k", app: "kv", place: ["balance=off"] }));
  const registry = await ShardRegistry.open(deployment.hostAddresses);
  const client = new ShardClient(registry);
  t.after(() => Promise.allSettled([writers.stop(), client.close(), registry.close(), moves.views.close()]));
  for (const shardId of SHARD_IDS) await writers.start(client, shardId);

  writers.phase = "hosts";
  for (const name of ["h1", "h2", "h3", "h4"] as const) {
    await deployment.replace(name, MAIN);
    await moves.run(name, "h5");
  }

  // Masters of 0.9 begin moves, and a pause stops them near their promotions. If they finish first, others follow.
  writers.phase = "masters";
  const steps = async () => (await control.operations()).map((one) => one.steps[one.step] ?? "");
  const arePromoting = async () => (await steps()).every((step) => /promote|remove/.test(step));
  const begun = await limit.until("a pause stops moves", async () => {
    await control.resumeScheduler();
    const operationIds = await moves.begin(ALL_HOSTS);
    await limit.until("the promotions", arePromoting, { everyMs: 5 });
    await control.pauseScheduler();
    return (await steps()).length > 0 ? operationIds : undefined;
  });
  for (const name of MASTERS) await deployment.crash(name, MAIN);
  t.diagnostic(`0.9 has left moves at these steps: ${(await ask(steps)).answer.join(", ")}`);
  await ask(() => control.resumeScheduler());
  await moves.finish(begun);

  writers.phase = "rollback";
  await deployment.restart("h1", old);
  await moves.run("h1", "h5");
  await moves.run("h5", "h1");
  for (const name of ALL_HOSTS) assert.equal(await moves.jointChangesOn(name), 0, name);

  // h5 is away for so long that it loses its replicas. h1 keeps its replicas: it crashes just before the level rises.
  writers.phase = "away";
  await deployment.kill("h5");
  const isEmpty = async (name: Name) => (await control.shards({ host: deployment.raftAddress(name) })).length === 0;
  // A repair removes the lost replica before it promotes the new one, and a pause in between would leave the shard degraded.
  const isReplaced = async (name: Name) => (await isEmpty(name)) && (await control.operations()).length === 0;
  await limit.until("the replicas of h5 are replaced", () => isReplaced("h5"), { everyMs: 200 });
  await ask(() => control.pauseScheduler());
  await deployment.restart("h1", MAIN);
  await deployment.kill("h1");
  await ask(() => control.resumeScheduler());
  const level = async () => (await control.status()).featureLevel ?? 0;
  await limit.until("the level rises", async () => (await level()) >= REQUIRED_FEATURE_LEVELS.jointConsensus);
  t.diagnostic(`the level has risen while h1 had ${(await ask(() => isEmpty("h1"))).answer ? "no " : ""}replicas`);
  await Promise.all([deployment.crash("h1", old), deployment.crash("h5", old)]);
  const refused = async () => (await control.hosts()).filter(({ reason }) => reason.includes("refused by other hosts"));
  await limit.until("both hosts are refused", async () => (await refused()).length === 2, { everyMs: 200 });
  assert.equal(await moves.jointChangesOn("h5"), 0);

  writers.phase = "level 10";
  await deployment.crash("h5", MAIN);
  // These moves take the replicas that h1 still has. A repair may cancel and replace them, because h1 is refused.
  await moves.begin(["h5", "h2", "h3", "h4", "h1"]);
  await limit.until("the replicas of h1 are replaced", () => isReplaced("h1"), { everyMs: 200 });
  await moves.run("h5", "h2", "h3", "h4");
  assert.ok((await moves.jointChangesOn("h5")) > 0, "the moves use joint consensus");
  assert.equal(await moves.jointChangesOn("h1"), 0);
  await deployment.crash("h1", MAIN);
  await deployment.awaitShards();
  assert.deepEqual(deployment.ended, []);
  await writers.stopAndCheck(client);
  await deployment.awaitRefusal("h5", old, "DL_ERR_VERSION");
});
