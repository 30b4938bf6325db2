/** The current build opens hosts that a release ran without masters. A missing host holds back only the newest level. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NodeHost, noOpSession } from "../../nodehost/index.js";
import * as objects from "../../nodehost/objects.js";
import { FEATURE_LEVEL_MAX, PEER_FEATURE_LEVEL_MIN } from "../../shared/types/features.js";
import { createSteadyEnv } from "../kit/steady.js";
import { tempDir } from "../kit/temp.js";
import { volume } from "../kit/volume.js";
import { eventually } from "../kit/wait.js";
import { BANK, defineBank, defineClerk, FUNDS } from "./bank-app.js";
import { BANK_SHARD, callBank, NOTES_SHARD, placeOf, TITLES } from "./masterless-recording.js";
import { app as notesApp } from "./notes-app.js";
import { releasesWith, unpackPart } from "./pack.js";
import { NEEDS_PLACES, takePlaces } from "./places.js";

const apps = [notesApp, objects.objectApp(BANK, [...Object.values(defineBank(objects)), defineClerk(objects)])];
const [WITHOUT_OBJECTS, FIRST_WITH_OBJECTS = ""] = releasesWith("masterless");

async function checkNotes(host: NodeHost, titles: readonly string[]): Promise<void> {
  const answer = await eventually("the notes", () => host.syncRead(NOTES_SHARD, Buffer.from("")));
  assert.ok(answer instanceof Uint8Array);
  const notes: [string, string][] = JSON.parse(Buffer.from(answer).toString());
  assert.deepEqual(new Map(notes), new Map(titles.map((title) => [title, title.toUpperCase()])));
}

/** A timer needs a higher feature level than 0.2 has. */
async function useBank(hosts: readonly NodeHost[]): Promise<void> {
  const number = TITLES.length + 1;
  assert.equal(await callBank(hosts, ["wallet", "payer", "pay"], { args: ["till", 1], number }), FUNDS - number);
  await callBank(hosts, ["clerk", "new", "schedule"], { number: number + 1 });
  await eventually("the message and the timer have run", async () => {
    assert.deepEqual(await callBank(hosts, ["till", "till", "takings"]), { total: number, credits: number });
    assert.deepEqual(await callBank(hosts, ["clerk", "new", "seen"]), ["timer"]);
    return true;
  });
}

for (const release of volume([FIRST_WITH_OBJECTS], releasesWith("masterless"))) {
  test(`${release}: hosts without masters take writes at the floor while one is missing`, NEEDS_PLACES, async (t) => {
    const hosts: NodeHost[] = [];
    // Hooks run in order: the hosts are closed, then the directories are removed, then the addresses are released.
    t.after(() => Promise.all(hosts.map((host) => host.close())));
    const top = await tempDir();
    t.after(await takePlaces());
    unpackPart(release, "masterless/hosts", top);
    const start = async (number: number): Promise<NodeHost> => {
      const host = await NodeHost.open({ ...placeOf(top, number), env: createSteadyEnv(), apps });
      hosts.push(host);
      objects.objectCalls(host, { commandLimitMs: 0 });
      return host;
    };
    const [first] = await Promise.all([start(0), start(1)]);
    await checkNotes(first, TITLES);
    await eventually("a write", () => first.syncPropose(noOpSession(NOTES_SHARD), Buffer.from("new=NEW")));
    if (release !== WITHOUT_OBJECTS) await useBank(hosts);
    for (const host of hosts) assert.equal(host.featureLevelOf(NOTES_SHARD), PEER_FEATURE_LEVEL_MIN);

    const last = await start(2);
    await checkNotes(last, [...TITLES, "new"]);
    for (const shardId of release === WITHOUT_OBJECTS ? [NOTES_SHARD] : [NOTES_SHARD, BANK_SHARD]) {
      await eventually("the level rises", () =>
        hosts.some((host) => host.featureLevelOf(shardId) === FEATURE_LEVEL_MAX),
      );
    }
  });
}
