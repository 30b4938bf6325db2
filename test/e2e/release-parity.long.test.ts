/** One sequence of releases gives the same answers and refusals under `open` and on the hosts of `drumline dev`. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { pathToFileURL } from "node:url";
import { DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import { open } from "../../deploy/server/index.js";
import { TestObjects } from "../../nodehost/testkit/test-objects.js";
import { silentLogger } from "../../shared/env/env.js";
import type { ObjectDefinition } from "../../shared/objects/define.js";
import { MAIN } from "../kit/end-to-end.js";
import { createProject, saveFiles } from "../kit/project.js";
import { eventually, HANG_MS } from "../kit/wait.js";

function moduleOf({ type = "account", rows = "log", fields = "", parts = "" }): string {
  return `import { collection, defineObject } from "drumline/objects";
    export const Account = defineObject("${type}", {
      initial: () => ({ balance: 0, ${fields} }),
      ${parts}
      collections: { ${rows}: collection() },
      args: { deposit: [], unlimit: [] },
      commands: {
        deposit: ({ state, collections }) => (collections.${rows}.append(1), (state.balance += 1)),
        unlimit: ({ state }) => delete state.limit,
      },
      queries: {
        limit: ({ state }) => state.limit ?? "none",
        id: ({ state }) => typeof state.id,
        rows: ({ collections }) => collections.${rows}.size,
      },
    });`;
}

const ADDED = { fields: "limit: 100, id: crypto.randomUUID()" };
const FORGETFUL = { parts: "version: 3, migrate: (old) => old," };
const IGNORES_FROM = /account\.migrate is one function that ignores "from"/;

/** A call as "type/key/method", and a pattern for its answer or its error. */
type Expectation = readonly [call: string, result: RegExp];

const FILLED: readonly Expectation[] = [
  ["account/ann/limit", /^100$/],
  ["account/ann/id", /^"string"$/],
  ["account/ann/unlimit", /^true$/],
  ["account/ann/limit", /^"none"$/],
];
const RELEASES: readonly (readonly [Parameters<typeof moduleOf>[0], ...Expectation[]])[] = [
  [{}, ["account/ann/deposit", /^1$/]],
  [ADDED, ...FILLED],
  [{ ...ADDED, rows: "ledger" }, ["account/ann/rows", /DL_ERR_COMMAND_FAILED.*looks like a rename/]],
  [{ type: "wallet" }, ["wallet/ann/deposit", /DL_ERR_INVALID_OPERATION.*looks like a rename/]],
  [{ type: "wallet", parts: 'dropped: { types: ["account"] },' }, ["wallet/ann/deposit", /^1$/]],
  [ADDED, ["account/ann/deposit", /^2$/], ["account/ann/limit", /^"none"$/]],
];

type Client = Pick<TestObjects, "object"> | Awaited<ReturnType<typeof open>>;

async function expectOf(client: Client, expectations: readonly Expectation[]): Promise<void> {
  for (const [call, expected] of expectations) {
    const [type = "", key = "", method = ""] = call.split("/");
    const answer: Promise<unknown> = Object(client).object(type, key)[method]();
    assert.match(await answer.then(JSON.stringify, ({ code, message }) => `${code} ${message}`), expected, call);
  }
}

async function load(project: string, parts: Parameters<typeof moduleOf>[0]): Promise<ObjectDefinition[]> {
  const file = `${crypto.randomUUID()}.mjs`;
  saveFiles(project, { [file]: moduleOf(parts) });
  return [(await import(pathToFileURL(join(project, file)).href)).Account];
}

async function opened(t: TestContext, project: string, objects: ObjectDefinition[], storage: "memory" | "disk") {
  const options = { data: join(project, "data"), shards: 1, timeoutMs: HANG_MS, logger: silentLogger };
  const drumline = await open({ ...options, objects, storage, reuse: true });
  t.after(() => drumline.close());
  return drumline;
}

for (const [storage, restarts] of [
  ["memory", false],
  ["memory", true],
  ["disk", true],
] as const) {
  test(`open, in ${storage}, with ${restarts ? "restarts" : "reuse"}`, async (t) => {
    const project = await createProject({});
    for (const [parts, ...expectations] of RELEASES) {
      const drumline = await opened(t, project, await load(project, parts), storage);
      await expectOf(drumline, expectations);
      if (restarts) await drumline.close();
    }
    await assert.rejects(load(project, FORGETFUL), IGNORES_FROM);
  });
}

test("TestObjects, which has one release, with the export of a deployment", async (t) => {
  const project = await createProject({});
  await expectOf(await opened(t, project, await load(project, {}), "memory"), [["account/ann/deposit", /^1$/]]);
  const next = await load(project, ADDED);
  const drumline = await opened(t, project, next, "memory");
  // A command waits until the shard has recorded the release.
  await expectOf(drumline, [["account/bob/deposit", /^1$/]]);
  const objects = new TestObjects(next);
  await objects.import(drumline.export());
  await expectOf(objects, FILLED);
  await drumline.close();
});

test("the hosts of drumline dev", async (t) => {
  const cwd = await createProject({ "account.mjs": moduleOf({}) });
  const events: { readonly event: string; readonly http?: string }[] = [];
  const dev = new DrumlineProcess({
    name: "dev",
    args: [MAIN, "dev", "account.mjs", "--ports", "0", "--json"],
    cwd,
    logPath: join(cwd, "dev.log"),
    onLine: (line) => void events.push(JSON.parse(line)),
    readyLimitMs: HANG_MS,
  });
  t.after(() => dev.stop());
  await dev.ready();
  for (const [at, [parts, ...expectations]] of RELEASES.entries()) {
    if (at > 0) saveFiles(cwd, { "account.mjs": moduleOf(parts) });
    await eventually("the reload", () => events.filter(({ event }) => event === "reloaded").length === at, HANG_MS);
    for (const [call, expected] of expectations) {
      const headers = { "content-type": "application/json", "idempotency-key": crypto.randomUUID() };
      const attempt = async (): Promise<string | undefined> => {
        const response = await fetch(`${events[0]?.http}/${call}`, { method: "POST", headers, body: "[]" });
        const text = await response.text();
        return response.status > 500 || response.status === 429 ? undefined : text.trim();
      };
      assert.match(await eventually(`${call} is answered`, attempt, HANG_MS), expected, call);
    }
  }
  saveFiles(cwd, { "account.mjs": moduleOf(FORGETFUL) });
  await eventually("the refusal", () => IGNORES_FROM.test(readFileSync(dev.logPath, "utf8")), HANG_MS);
});
