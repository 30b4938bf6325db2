/** The entry that raises the feature level has the same effect on masters of the released and the present build. */
import assert from "node:assert/strict";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { type Command, encodeCommand, MasterDb } from "../../master/db/index.js";
import { oldBuild } from "./old-build.js";

test("a master of 7bd38e7 accepts level 2, and its state stays equal to that of current masters", async () => {
  const { main } = await oldBuild();
  const folder = join(dirname(main), "..", "db", "index.js");
  const old: { readonly MasterDb: typeof MasterDb } = await import(pathToFileURL(folder).href);
  assert.notEqual(old.MasterDb, MasterDb);
  const dbs = [new old.MasterDb(), new MasterDb()] as const;
  const commands: readonly Command[] = [
    { kind: "initDeployment", deploymentId: 7, atMs: 1 },
    { kind: "setFeatureLevel", level: 2 },
    { kind: "setFeatureLevel", level: 1 },
    { kind: "appendEvent", severity: "info", event: "masters.level", subject: "", text: "2", atMs: 2 },
  ];
  const entries = commands.map((command, i) => ({ index: i + 1, cmd: encodeCommand(command) }));
  const [before, today] = dbs.map((db) => db.update(entries));
  assert.deepEqual(before, today);
  assert.equal(dbs[0].hash(), dbs[1].hash());
  assert.equal(dbs[0].view().featureLevel, 2);
});
