/** Tests the package export `drumline/testing` the way its users import it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeKvCommand, encodeKvText, kvApp } from "./apps/index.js";
import { checkStateMachine, createMemoryLogDb, filesSuite, logDbSuite, MemoryLogStore, SimDisk } from "./testing.js";

logDbSuite("memory, through the public entry point", async () => {
  const store = new MemoryLogStore();
  return { open: async () => createMemoryLogDb({ store }), cleanup: async () => {} };
});

filesSuite("SimDisk, through the public entry point", async () => {
  const files = new SimDisk();
  await files.makeDirectory("/d");
  return { files, root: "/d", cleanup: async () => {} };
});

test("a state machine that keeps the contract has no problems, one that breaks it has", async () => {
  const commands = ["a", "b", "c"].map((key) =>
    encodeKvCommand({ op: "put", key: encodeKvText(key), value: encodeKvText(key) }),
  );
  assert.deepEqual(await checkStateMachine(kvApp(), commands), []);
  let calls = 0;
  const chance = {
    name: "chance",
    kind: "memory",
    create: () => ({
      update: () => {
        calls += 1;
        return { value: calls };
      },
      lookup: () => undefined,
      saveSnapshot: async () => {},
      recoverFromSnapshot: async () => {},
      close: () => {},
    }),
  } as const;
  assert.notDeepEqual(await checkStateMachine(chance, commands), []);
});
