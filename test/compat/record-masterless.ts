/**
 * Records hosts without masters, written by the package of a release:
 *
 *   node dist/test/compat/record-masterless.js RELEASE
 */
import assert from "node:assert/strict";
import { eventually } from "../kit/wait.js";
import { BANK, defineBank } from "./bank-app.js";
import { BANK_SHARD, callBank, NOTES_SHARD, placeOf, TITLES } from "./masterless-recording.js";
import { app as notesApp } from "./notes-app.js";
import { oldBuild } from "./old-build.js";
import { recordPart } from "./pack.js";
import { HOSTS, raftOf, takePlaces } from "./places.js";

const release = process.argv[2] ?? assert.fail("usage: record-masterless.js RELEASE");
const old = await oldBuild(release);
const { NodeHost } = await old.library();
const objects = await old.objects();
const shards = new Map([
  [NOTES_SHARD, notesApp],
  [BANK_SHARD, objects.objectApp(BANK, Object.values(defineBank(objects)))],
]);

await recordPart({ release, part: "masterless", names: ["hosts"] }, async (top) => {
  const freePlaces = await takePlaces();
  const hosts = await Promise.all(
    HOSTS.map((_, i) => NodeHost.open({ ...placeOf(top, i), apps: [...shards.values()] })),
  );
  const members = new Map(HOSTS.map((machine, i) => [i + 1, raftOf(machine)]));
  for (const [i, host] of hosts.entries()) {
    objects.objectCalls(host);
    for (const [shardId, app] of shards) await host.startApp(members, false, app, { shardId, replicaId: i + 1 });
  }
  const first = hosts[0] ?? assert.fail();
  for (const [i, title] of TITLES.entries()) {
    const note = Buffer.from(`${title}=${title.toUpperCase()}`);
    await eventually("a note", () => first.syncPropose(first.getNoOPSession(NOTES_SHARD), note));
    await callBank(hosts, ["wallet", "payer", "pay"], { args: ["till", 1], number: i + 1 });
    await eventually("the credit", async () => Object(await callBank(hosts, ["till", "till", "takings"])).total > i);
    if (i > 0) continue;
    for (const shardId of shards.keys()) await eventually("a snapshot", () => first.syncRequestSnapshot(shardId));
  }
  await Promise.all(hosts.map((host) => host.close()));
  await freePlaces();
});
