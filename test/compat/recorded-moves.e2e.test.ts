/** The current build opens shards whose replicas a release has moved, and finishes the moves that were interrupted. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { applyEncodedMasterCommand, MasterState } from "../../master/db/index.js";
import { decodeKvAnswer, encodeKvQuery, encodeKvText } from "../../nodehost/apps/index.js";
import { type NodeHost, noOpSession } from "../../nodehost/index.js";
import { EntryType, entriesOf } from "../../shared/raft/block.js";
import { FEATURE_LEVEL_MAX, PEER_FEATURE_LEVEL_MIN } from "../../shared/types/features.js";
import { kvPut } from "../kit/hosts.js";
import { tempDir } from "../kit/temp.js";
import { volume } from "../kit/volume.js";
import { eventually } from "../kit/wait.js";
import { blocksOf } from "./forms.js";
import { MOVE_HOSTS, MOVE_KEYS, type MoveAnswers, memberIdsOf } from "./move-recording.js";
import { PREVIOUS } from "./old-build.js";
import { releasesWith, unpackPart } from "./pack.js";
import { MASTERS, NEEDS_PLACES, takePlaces } from "./places.js";
import { Reopened } from "./reopened.js";

function unpackMoves(release: string, top: string): MoveAnswers {
  unpackPart(release, "moves/deployment", top);
  return JSON.parse(readFileSync(join(top, "answers.json"), "utf8"));
}

async function readText(host: NodeHost, shardId: number, key: string): Promise<string> {
  const query = encodeKvQuery({ op: "get", key: encodeKvText(key) });
  const answer = await eventually(key, () => host.syncRead(shardId, query));
  assert.ok(answer instanceof Uint8Array);
  return Buffer.from(decodeKvAnswer(answer).bytes).toString("utf8");
}

test("0.9: the log of shard 0 gives the recorded events, after some were dropped", async () => {
  const top = await tempDir();
  const { events = [] } = unpackMoves("99555bc6", top);
  const last = events.at(-1)?.sequence ?? 0;
  assert.ok(last - (events[0]?.sequence ?? 0) >= events.length, "the sequence numbers have gaps");
  const state = new MasterState();
  for await (const { block } of blocksOf(join(top, "master-1"))) {
    for (const { type, cmd } of entriesOf(block)) {
      if (type === EntryType.Application && state.events.at(-1)?.sequence !== last)
        applyEncodedMasterCommand(state, cmd);
    }
  }
  const lineOf = ({ sequence, kind, text }: { sequence: number; kind: string; text: string }) => [sequence, kind, text];
  assert.deepEqual(state.events.map(lineOf), events.map(lineOf));
});

for (const release of volume([PREVIOUS], releasesWith("moves"))) {
  test(`${release}: moved shards keep their members and data, and interrupted moves end`, NEEDS_PLACES, async (t) => {
    // Hooks run in order: everything is closed, then the directories are removed, then the addresses are released.
    t.after(() => reopened.close());
    const top = await tempDir();
    const answers = unpackMoves(release, top);
    const reopened = new Reopened(answers);
    t.after(await takePlaces());
    const hosts = await Promise.all(MOVE_HOSTS.map((machine, i) => reopened.host(join(top, `host-${i + 1}`), machine)));
    const [, steady = assert.fail(), , spare = assert.fail()] = hosts;
    const membershipOf = (shardId: number) => eventually("the members", () => steady.syncGetShardMembership(shardId));
    for (const { name, shardId, members, joint } of answers.shards) {
      assert.deepEqual(memberIdsOf(await membershipOf(shardId)), members, name);
      await eventually("a write", () => steady.syncPropose(noOpSession(shardId), kvPut("without masters", name)));
      if (joint === undefined) continue;
      // Each member finds the pair in its own snapshot or log.
      for (const host of hosts) {
        await eventually(`${name}: the pair`, () =>
          isDeepStrictEqual(host.getShardInfo(shardId).membership?.joint, joint),
        );
      }
    }
    if (release === PREVIOUS) assert.equal(answers.shards.filter(({ joint }) => joint !== undefined).length, 2);

    await Promise.all(MASTERS.map((machine, i) => reopened.master(join(top, `master-${i + 1}`), machine)));
    await eventually("the floor", async () => (await reopened.control.status()).featureLevel >= PEER_FEATURE_LEVEL_MIN);
    await eventually("the scheduler runs", () => reopened.control.resumeScheduler().then(() => true));
    for (const { name, shardId, oldId, members } of answers.shards) {
      await eventually(
        `${name}: the old replica is removed`,
        async () => (await membershipOf(shardId)).removed.size > 0,
      );
      const membership = await membershipOf(shardId);
      const remaining = (ids: readonly number[]): number[] => ids.filter((id) => id !== oldId);
      const expected = { voters: remaining(members.voters), witnesses: remaining(members.witnesses), removed: [oldId] };
      assert.deepEqual([memberIdsOf(membership), membership.joint], [expected, undefined], name);
      await eventually("a write", () => steady.syncPropose(noOpSession(shardId), kvPut("new", name)));
      for (const host of expected.witnesses.length > 0 ? [steady] : [steady, spare]) {
        for (const key of [...MOVE_KEYS, "without masters", "new"])
          assert.equal(await readText(host, shardId, key), name, key);
      }
      await eventually("the feature level rises", () => spare.featureLevelOf(shardId) === FEATURE_LEVEL_MAX);
    }
  });
}
