/**
 * Runs every example to its end and checks its output; its on-disk state machine must keep the contract of such
 * machines.
 */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { DiskStore } from "../../examples/disk-store.js";
import { checkStateMachine, kitDirectories } from "../../nodehost/testing.js";
import { runProgram } from "../kit/child.js";
import { tempDir } from "../kit/temp.js";
import { findTrees } from "../mutants/build.js";

/** Lines that must be printed, in this order. */
const SHOWS: Readonly<Record<string, readonly RegExp[]>> = {
  multigroup: [/^shards led by each host: 10, 10, 10$/, /^30 shards, sum of each: 200$/],
  "on-disk-kv": [/^500 puts; key 42 is value 442$/, /^after a restart host three reads value 442$/],
  "lock-service": [/her page is printed$/, /^bob must wait: true$/, /bob's page is printed, her late page is refused$/],
  sql: [
    /^300 tasks are in 30 queues on 4 shards$/,
    /^a worker leases "welcome" \(attempt 1\), and never finishes it$/,
    /^after the lease has expired, another worker gets "welcome" \(attempt 2\)$/,
    /^clear a queue: no command of this name is enabled$/,
    /^clear it after "enable": 10 tasks$/,
    /^after two splits, 590 tasks are on 6 shards$/,
    / s: 300 more tasks are pushed$/,
    / s: host\.down: /,
    / s: all shards have three voters again$/,
    /^the queues hold 890 tasks$/,
  ],
  chat: [/^here: ann, bob$/, /^bob reads ann: hello$/, /^bob in ann's own room: DL_ERR_NOT_AUTHORIZED$/],
  shop: [
    /^the page lists the open order: true$/,
    /^lost-answer: paid, the provider keeps 500 cents$/,
    /^no-money: cancelled \(declined\), the provider keeps 0 cents$/,
    /^too-many: cancelled \(tea is sold out\), the provider keeps 0 cents$/,
    /^changed-mind: cancelled \(by the customer\), the provider keeps 0 cents$/,
    /^8 of 10 packets of tea are left$/,
  ],
  agent: [/^user: What is a quorum\?$/, /^assistant: I am only a stand-in, and cannot answer "What is a quorum\?"$/],
  "replicated-cron": [/^each second had one run: true$/],
  "worker-threads": [
    /^78498 primes up to a million$/,
    /^[1-9]\d* writes to another shard meanwhile$/,
    /^host three knows it too: 78498$/,
  ],
  "find-shards": [
    /^"lunch" is shard 1 on 3 hosts$/,
    /^soup has 3 votes/,
    /^the shard has three replicas again/,
    /^the nearest replica says \{"soup":3\}$/,
  ],
  "manage-shards": [/^10 shards are healthy$/, /^this process leads orders-1: true$/],
  mirror: [/^a new mirror: 200 tea$/, /stopped: 5 coffee, 180 tea$/],
  config: [
    /^acme at revision 1: \{"db\/host":"db1","db\/port":"5432"\}$/,
    /^a second writer gets a conflict: true$/,
    /^acme at revision 2: .*"workers\/1":"up"\}$/,
    /^acme at revision 3: .*"5432"\}$/,
    /^globex has 0 entries$/,
  ],
  "rate-limiter": [
    /^alice calls 8 times, and 5 calls are allowed$/,
    /^after a host was killed, alice may call: false, bob: true$/,
  ],
};

const cwd = findTrees().root;

for (const [name, shows] of Object.entries(SHOWS)) {
  test(`example ${name}`, async () => {
    const main = fileURLToPath(new URL("../../examples/main.js", import.meta.url));
    const { code, lines, errors } = await runProgram([main, name], { cwd, stallMs: 180_000 });
    assert.equal(code, 0, errors);
    let from = 0;
    for (const wanted of shows) {
      const at = lines.findIndex((line, i) => i >= from && wanted.test(line));
      assert.notEqual(at, -1, `${wanted} is missing in:\n${lines.join("\n")}\n${errors}`);
      from = at + 1;
    }
  });
}

test("every file of examples/ that runs is in the list of examples and in its README", () => {
  const folder = join(cwd, "examples");
  const readme = readFileSync(join(folder, "README.md"), "utf8");
  const paths = readdirSync(folder, { recursive: true, encoding: "utf8" });
  const files = paths.filter((file) => file.endsWith(".ts") && !file.endsWith(".test.ts"));
  const runnable = files.filter((file) =>
    /^\S.*await open(Cluster|Deployment)?\(|^await withObjects\(/m.test(readFileSync(join(folder, file), "utf8")),
  );
  assert.deepEqual(runnable.map((file) => file.replace(/(\/main)?\.ts$/, "")).sort(), Object.keys(SHOWS).sort());
  for (const name of files.map((file) => file.replace(/\/.*/, "/"))) {
    assert.ok(readme.includes(`\`${name}\``), `${name} is not in examples/README.md`);
  }
});

test("the store of on-disk-kv passes the conformance kit", async () => {
  const app = {
    name: "store",
    kind: "onDisk",
    create: (_shard: number, _replica: number, { dataDir }: { readonly dataDir: string }) => new DiskStore(dataDir),
  } as const;
  const commands = ["a", "b", "a", "c", "b"].map((key, i) => Buffer.from(JSON.stringify({ key, value: `${i}` })));
  assert.deepEqual(await checkStateMachine(app, commands, kitDirectories(await tempDir())), []);
});
