/**
 * Recorded deployments reach the floor (`PEER_FEATURE_LEVEL_MIN`) without waiting for anything. The level above it waits
 * for a paused scheduler and for silent hosts, so that a rollback stays possible.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import type { Master } from "../../master/loop/index.js";
import { maxFeatureLevelAllowedByHosts } from "../../master/plan/facts/host-levels.js";
import { type NodeHost, noOpSession } from "../../nodehost/index.js";
import { FEATURE_LEVEL_MAX, PEER_FEATURE_LEVEL_MIN } from "../../shared/types/features.js";
import { kvPut } from "../kit/hosts.js";
import { tempDir } from "../kit/temp.js";
import { eventually } from "../kit/wait.js";
import { MOVE_HOSTS, type MoveAnswers } from "./move-recording.js";
import { readRecording, recordings, releasesWith, unpack, unpackPart } from "./pack.js";
import { HOSTS, MASTERS, NEEDS_PLACES, RESTORED, takePlaces } from "./places.js";
import { DIRECTORIES, open, Reopened } from "./reopened.js";

/** Long enough for several cycles of the leading master. */
const QUIET_MS = 2_000;

interface Unpacked {
  readonly reopened: Reopened;
  readonly machines: readonly string[];
  /** A shard of `kv` with a voter on each of the first two hosts. */
  readonly shardId: number;
}

function unpackDeployment(release: string, top: string): Unpacked {
  const recording = readRecording(release);
  unpack(release, top, DIRECTORIES);
  const isVoterEverywhere = (id: number): boolean =>
    recording.hosts.every(({ replicas }) => replicas.some(({ shardId, role }) => shardId === id && role === "voter"));
  const shard = recording.shards.find(({ app, shardId }) => app !== "notes" && isVoterEverywhere(shardId));
  return { reopened: new Reopened(recording), machines: HOSTS, shardId: shard?.shardId ?? assert.fail() };
}

function unpackMoves(release: string, top: string): Unpacked {
  unpackPart(release, "moves/deployment", top);
  const answers: MoveAnswers = JSON.parse(readFileSync(join(top, "answers.json"), "utf8"));
  const shard = answers.shards.find(({ name }) => name === "interrupted");
  return { reopened: new Reopened(answers), machines: MOVE_HOSTS, shardId: shard?.shardId ?? assert.fail() };
}

async function checkLevelStays(masters: readonly Master[], hosts: readonly NodeHost[], shardId: number): Promise<void> {
  await eventually("a master plans", () => masters.some(({ loop }) => loop.view()?.detector.mayPlan));
  await pause(QUIET_MS);
  for (const { store } of masters) assert.equal(store.featureLevel, PEER_FEATURE_LEVEL_MIN);
  for (const host of hosts) assert.equal(host.featureLevelOf(shardId), PEER_FEATURE_LEVEL_MIN);
}

const CASES = [
  ...recordings().map((release) => ({ release, what: "deployment", unpackTo: unpackDeployment })),
  ...releasesWith("moves").map((release) => ({ release, what: "interrupted move", unpackTo: unpackMoves })),
];

for (const { release, what, unpackTo } of CASES) {
  test(`${release}, ${what}: a silent host and a pause hold back only the newest level`, NEEDS_PLACES, async (t) => {
    // Hooks run in order: everything is closed, then the directories are removed, then the addresses are released.
    t.after(() => reopened.close());
    const top = await tempDir();
    const { reopened, machines, shardId } = unpackTo(release, top);
    t.after(await takePlaces());
    const start = (i: number) => reopened.host(join(top, `host-${i + 1}`), machines[i] ?? "");
    const SILENT = 2;
    const hosts = await Promise.all([...machines.keys()].filter((i) => i !== SILENT).map(start));
    const masters = await Promise.all(
      MASTERS.map((machine, i) => reopened.master(join(top, `master-${i + 1}`), machine)),
    );
    const { control } = reopened;
    const write = (key: string) => eventually(key, () => hosts[1]?.syncPropose(noOpSession(shardId), kvPut(key, key)));

    // All recordings but one end with a paused scheduler.
    await eventually("the floor", () => masters.every(({ store }) => store.featureLevel === PEER_FEATURE_LEVEL_MIN));
    await write("at the floor");
    // The hold keeps a replica on the silent host, which would otherwise be repaired elsewhere.
    await eventually("a hold", () => control.holdShard(shardId, { forMs: 3_600_000 }).then(() => true));
    await eventually("the scheduler runs", () => control.resumeScheduler().then(() => true));
    await checkLevelStays(masters, hosts, shardId);

    await eventually("a pause", () => control.pauseScheduler().then(() => true));
    hosts.push(await start(SILENT));
    await eventually("the hosts allow the newest level", () =>
      masters.some(({ loop }) => {
        const view = loop.view();
        return view !== undefined && maxFeatureLevelAllowedByHosts(view) === FEATURE_LEVEL_MAX;
      }),
    );
    await checkLevelStays(masters, hosts, shardId);

    await eventually("the scheduler runs", () => control.resumeScheduler().then(() => true));
    await eventually("the newest level", () =>
      hosts.every((host) => host.featureLevelOf(shardId) === FEATURE_LEVEL_MAX),
    );
    await write("at the newest level");
  });
}

for (const release of recordings()) {
  test(
    `${release}: a master that was restored from a backup reaches the floor without hosts`,
    NEEDS_PLACES,
    async (t) => {
      const { top, reopened } = await open(t, release, ["restored"]);
      const { store } = await reopened.master(join(top, "restored"), RESTORED);
      await eventually(
        "the floor",
        () => store.view().scheduler.paused && store.featureLevel === PEER_FEATURE_LEVEL_MIN,
      );
    },
  );
}
