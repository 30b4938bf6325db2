/** The current build opens shards whose replicas a release has moved, and finishes the move that was interrupted. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { applyEncodedMasterCommand, MasterState } from "../../master/db/index.js";
import { decodeKvAnswer, encodeKvQuery, encodeKvText } from "../../nodehost/apps/index.js";
import { type NodeHost, noOpSession } from "../../nodehost/index.js";
import { EntryType, entriesOf } from "../../shared/raft/block.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { kvPut } from "../kit/hosts.js";
import { tempDir } from "../kit/temp.js";
import { eventually } from "../kit/wait.js";
import { blocksOf } from "./forms.js";
import { MOVE_HOSTS, MOVE_KEYS, type MoveAnswers, memberIdsOf, movesFolder } from "./move-recording.js";
import { releases } from "./pack.js";
import { MASTERS, NEEDS_PLACES, takePlaces } from "./places.js";
import { Reopened } from "./reopened.js";

const RECORDED = releases().filter((release) => existsSync(movesFolder(release)));
assert.ok(RECORDED.length > 0);

function unpackMoves(release: string, top: string): MoveAnswers {
  execFileSync("tar", ["-xzf", join(movesFolder(release), "deployment.tar.gz"), "-C", top, "--strip-components=1"]);
  return JSON.parse(readFileSync(join(top, "answers.json"), "utf8"));
}

async function readText(host: NodeHost, shardId: number, key: string): Promise<string> {
  const query = encodeKvQuery({ op: "get", key: encodeKvText(key) });
  const answer = await eventually(key, () => host.syncRead(shardId, query));
  assert.ok(answer instanceof Uint8Array);
  return Buffer.from(decodeKvAnswer(answer).bytes).toString("utf8");
}

for (const release of RECORDED) {
  test(`${release}: the log of shard 0 gives the recorded events, after some were dropped`, async () => {
    const top = await tempDir();
    const { events } = unpackMoves(release, top);
    const last = events.at(-1)?.sequence ?? 0;
    assert.ok(last - (events[0]?.sequence ?? 0) >= events.length, "the sequence numbers have gaps");
    const state = new MasterState();
    for await (const { block } of blocksOf(join(top, "master-1"))) {
      for (const { type, cmd } of entriesOf(block)) {
        if (type === EntryType.Application && state.events.at(-1)?.sequence !== last)
          applyEncodedMasterCommand(state, cmd);
      }
    }
    const lineOf = ({ sequence, kind, text }: { sequence: number; kind: string; text: string }) => [
      sequence,
      kind,
      text,
    ];
    assert.deepEqual(state.events.map(lineOf), events.map(lineOf));
  });

  test(
    `${release}: moved shards keep their members and data, and an interrupted move ends`,
    NEEDS_PLACES,
    async (t) => {
      // Hooks run in order: everything is closed, then the directories are removed, then the addresses are released.
      t.after(() => reopened.close());
      const top = await tempDir();
      const answers = unpackMoves(release, top);
      const reopened = new Reopened(answers);
      t.after(await takePlaces());
      const hosts = await Promise.all(
        MOVE_HOSTS.map((machine, i) => reopened.host(join(top, `host-${i + 1}`), machine)),
      );
      const [, steady = assert.fail(), , spare = assert.fail()] = hosts;
      const membersOf = async (shardId: number) =>
        memberIdsOf(await eventually("the members", () => steady.syncGetShardMembership(shardId)));
      for (const { name, shardId, members } of answers.shards)
        assert.deepEqual(await membersOf(shardId), members, name);

      await Promise.all(MASTERS.map((machine, i) => reopened.master(join(top, `master-${i + 1}`), machine)));
      for (const { name, shardId, oldId, members } of answers.shards) {
        await eventually(
          `${name}: the old replica is removed`,
          async () => (await membersOf(shardId)).removed.length > 0,
        );
        const voters = members.voters.filter((id) => id !== oldId);
        assert.deepEqual(await membersOf(shardId), { ...members, voters, removed: [oldId] }, name);
        await eventually("a write", () => steady.syncPropose(noOpSession(shardId), kvPut("new", name)));
        for (const host of name === "witness" ? [steady] : [steady, spare]) {
          for (const key of [...MOVE_KEYS, "new"]) assert.equal(await readText(host, shardId, key), name, key);
        }
        await eventually("the feature level rises", () => spare.featureLevelOf(shardId) === FEATURE_LEVEL_MAX);
      }
    },
  );
}
