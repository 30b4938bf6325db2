/** Tests which hosts export the shards of a backup. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { REAL_CLIENT_ENV } from "../../shared/env/plain-env.js";
import { World } from "../../test/sim/planner/planner-world.js";
import { BackupHosts } from "./backup-hosts.js";

const SHARDS = [1, 2, 3, 4, 5, 6];

function countExports(world: World): number[] {
  const hosts = new BackupHosts({
    view: () => world.view(),
    access: {},
    signal: new AbortController().signal,
    env: REAL_CLIENT_ENV,
  });
  const chosen = SHARDS.map((shardId) => hosts.present(shardId, []).hostId);
  hosts.close();
  return [1, 2, 3].map((at) => chosen.filter((hostId) => hostId === world.host(at).hostId).length);
}

test("exports are spread over the hosts, except those whose replicas are catching up", () => {
  const world = World.ready(
    3,
    SHARDS.map(() => ({})),
  );
  assert.deepEqual(countExports(world), [2, 2, 2]);
  for (const { hostId, info } of SHARDS.flatMap((shardId) => world.view().reports.replicasOf(shardId)))
    Object.assign(info ?? assert.fail(), { catchingUp: hostId === world.host(1).hostId });
  assert.deepEqual(countExports(world), [0, 3, 3]);
});
