/** Tests what the commands, the dashboard and the clients say about the keyspaces of custom state machines. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import type { App, StateMachine } from "../../nodehost/index.js";
import { defineObject, objectApp } from "../../nodehost/objects.js";
import { ShardClient, ShardRegistry } from "../../shared/client/index.js";
import { connect } from "../../shared/client/objects/connect.js";
import { runCaptured } from "../../test/kit/backups.js";
import { Deployment } from "../../test/kit/deployment.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const ABOUT_OBJECTS =
  /job:disk|timers of objects|alarms and messages|masters split(?!.*retain)|masters choose|message is lost/;

const create = (): StateMachine => ({
  update: () => ({ value: 0 }),
  lookup: () => "",
  saveSnapshot: (sink) => sink.write(Buffer.from("x")),
  async recoverFromSnapshot(source) {
    for await (const _ of source);
  },
  close() {},
});
const JOB: App = { name: "job", kind: "memory", create };
const Note = defineObject("note", { initial: () => ({ count: 0 }), commands: { add: ({ state }) => ++state.count } });

/** Opens a deployment with one host. `run` resolves to the exit code and the output of a command. */
async function open(t: TestContext, ...apps: App[]) {
  const d = await Deployment.open(t, 0);
  const { apiAddress } = await d.openHost(0, JOB, { apps });
  const masters = [...d.masters.values()].map(({ api }) => api.address).join(",");
  const run = async (words: string): Promise<string> => {
    const timeout = words.includes("--timeout") ? [] : ["--timeout", `${HANG_MS}ms`];
    const { code, out, err } = await runCaptured("--master", masters, ...timeout, ...words.split(" "));
    return `${code}: ${out}${err}`;
  };
  await eventually("the feature level", async () =>
    /^0/.test(await run("keyspace create x --app notes --shards auto --voters 1 --dry-run")),
  );
  return { d, run, apiAddress };
}

test("only an app of objects is treated as one", async (t) => {
  const { d, run } = await open(t, JOB, objectApp("notes", [Note]));
  assert.match(await run("keyspace create x --app notes --shards auto --voters 1 --dry-run"), /the masters split/);
  const backup = d.pathOf("backup");
  for (const [words, expected] of [
    ["keyspace create jobs --app job --voters 1 --storage disk", /^[12]: .*app job has no objects.*leave out storage/s],
    [
      "keyspace create jobs --app job --voters 1 --shards auto --wait",
      /^0: .*if its state machine has the method retain/s,
    ],
    ["keyspace show jobs", /^0/],
    [`backup create --download ${backup}`, /^0/],
    [`restore --from ${backup} --keyspace jobs --as earlier`, /^0/],
    ["keyspace promote earlier --as later --yes", /^0/],
  ] as const) {
    const text = await run(words);
    assert.match(text, expected, `${words}: ${text}`);
    assert.doesNotMatch(text, ABOUT_OBJECTS, `${words}: ${text}`);
  }
  const api = d.masters.get(await d.leaderId())?.api ?? assert.fail();
  const { keyspace } = JSON.parse(await api.look("keyspaces?name=jobs"));
  assert.deepEqual([keyspace.holdsObjects, keyspace.isAuto], [false, false]);

  const other = await open(t, JOB, objectApp("notes", [Note]));
  const restored = await other.run(`restore --from ${backup} --everything --yes`);
  assert.match(restored, /^0/);
  assert.doesNotMatch(restored, ABOUT_OBJECTS);
});

test("--wait fails if the hosts cannot create the state machine, and status shows a whileLeader that throws", async (t) => {
  const wrongKind = { ...JOB, name: "wrong", kind: "onDisk" } as unknown as App;
  const throwing: App = { ...JOB, whileLeader: () => assert.fail("a secret") };
  const { run } = await open(t, wrongKind, throwing, objectApp("notes", [Note]));
  assert.match(await run("shard create --app job --voters 1 --wait"), /^0/);
  const note = /whileLeader has thrown (once|\d+ times in a row): see the log of host/;
  await eventually("the note", async () => note.test(await run("status")));
  const shown = await run("shard show 1");
  assert.match(shown, note);
  assert.doesNotMatch(shown, /secret/);
  for (const words of ["keyspace create a --shards 1", "shard create --name b"]) {
    // On a busy machine, a call to the masters may miss this short timeout.
    const text = await eventually("an answer", async () => {
      const answer = await run(`${words} --app wrong --voters 1 --wait --timeout 500ms`);
      return answer.includes("DL_ERR_TIMEOUT") ? undefined : answer;
    });
    assert.match(text, /^[12]: .*DL_ERR_APP_INVALID.*shard \d cannot start: .*needs open/s);
  }
});

test("calls to a deleted keyspace name the keyspace, and do not wait for their timeout", async (t) => {
  const { run, apiAddress } = await open(t, JOB, objectApp("notes", [Note]));
  for (const app of ["job", "notes"]) await run(`keyspace create ${app} --app ${app} --shards 1 --voters 1 --wait`);
  const registry = await ShardRegistry.open([apiAddress], {}, LONG_TIMEOUT);
  const client = new ShardClient(registry);
  const objects = await connect(apiAddress, { keyspace: "notes", ...LONG_TIMEOUT });
  t.after(() => [client, registry, objects].map((one) => one.close()));
  const jobs = await client.keyspace("job", LONG_TIMEOUT);
  // A call that waited for its timeout would be aborted first.
  const limit = { timeoutMs: 2 * HANG_MS, signal: AbortSignal.timeout(HANG_MS) };
  const calls = [
    () => jobs.propose("a", "x", limit),
    () => jobs.read("a", "x", limit),
    () => jobs.watch("a", "x", limit).next(),
    () => objects.object(Note, "a", limit).add(),
  ];
  for (const name of ["job", "notes"]) await run(`keyspace delete ${name} --shards --yes`);
  await eventually("the registry has no shards", () => registry.shards.size === 0);
  for (const call of calls) {
    const error = await eventually("a failure", () =>
      call().then(
        () => undefined,
        (error: unknown) => error,
      ),
    );
    await assert.rejects(Promise.reject(error), {
      code: "DL_ERR_KEYSPACE_NOT_FOUND",
      message: /"(job|notes)" was deleted/,
    });
  }
});
