/** Tests `drumline serve` and `open` as processes: kills during the first start, certificates, and the watchdog. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { connect, type ObjectDefinition } from "../../../nodehost/objects.js";
import { runProgram } from "../../../test/kit/child.js";
import { MAIN } from "../../../test/kit/end-to-end.js";
import { tempDir } from "../../../test/kit/temp.js";
import { Terminals } from "../../../test/kit/terminal.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { open } from "../../server/index.js";
import { DrumlineProcess } from "../local/drumline-process.js";

type Counter = ObjectDefinition<object, { readonly add: () => number }, Record<never, never>>;

const urlOf = (path: string): string => JSON.stringify(new URL(path, import.meta.url).href);
const cwd = await tempDir();
/** Its name is not valid for an app, and it exports another one. */
const MODULE = "my öbjects.mjs";
writeFileSync(
  join(cwd, MODULE),
  `import { defineObject } from ${urlOf("../../../nodehost/objects.js")};
export const app = "other";
export const Counter = defineObject("counter", {
  initial: () => ({ count: 0 }),
  commands: { add: ({ state }) => ++state.count, spin() { for (;;); } },
});`,
);
const { Counter }: { Counter: Counter } = await import(pathToFileURL(join(cwd, MODULE)).href);
const terminals = new Terminals(cwd);

function serve(t: TestContext, data: string, ...more: string[]): DrumlineProcess {
  const args = [MAIN, "serve", "--data", data, "--ports", "0", "--json", ...more];
  const child = new DrumlineProcess({
    name: "serve",
    args,
    cwd,
    logPath: join(cwd, `${data}.log`),
    readyLimitMs: HANG_MS,
  });
  t.after(() => child.kill());
  return child;
}

test("a first start that is killed at any of its steps is completed by the next one", async (t) => {
  const files = ["serve.json", "master/host.json", "host/wal/wal-0000000001.seg"];
  for (const [i, step] of [...files, "this master leads", "keyspace.created", "shard.created"].entries()) {
    const data = join(cwd, `killed-${i}`);
    const child = serve(t, `killed-${i}`, MODULE, "--shards", "3");
    const isReached = (): boolean => existsSync(join(data, step)) || readFileSync(child.logPath, "utf8").includes(step);
    while (child.running && !isReached()) await pause(1);
    await child.kill();
    assert.ok(isReached(), readFileSync(child.logPath, "utf8"));
    const drumline = await open({ objects: [Counter], data, shards: 3, timeoutMs: HANG_MS });
    t.after(() => drumline.close());
    assert.equal(await drumline.object(Counter, "a").add(), 1, step);
    assert.equal((await drumline.status()).length, 3, step);
    await drumline.close();
  }
});

test("with certificates its ports need one, while the owner's commands find it by its directory", async (t) => {
  assert.equal((await terminals.run("certificates certs 127.0.0.1")).code, 0);
  const child = serve(t, "secure", MODULE, "--shards", "1", "--tls-dir", "certs", "--nats", "nats://127.0.0.1:1");
  const { apiAddress } = await child.ready();
  const log = readFileSync(child.logPath, "utf8");
  assert.match(log, /nats \(from --nats\) has no effect in a deployment of one process/);
  const [caFile = "", certFile = "", keyFile = ""] = ["ca.crt", "tls.crt", "tls.key"].map((f) =>
    join(cwd, "certs/client", f),
  );
  const client = await connect(apiAddress, { tls: { caFile, certFile, keyFile }, timeoutMs: HANG_MS });
  t.after(() => client.close());
  assert.equal(await client.object(Counter, "a").add(), 1);
  const master = /"masterAddress":"([^"]+)"/.exec(log)?.[1];
  assert.equal((await terminals.run(`status --master ${master} --tls-dir certs`)).code, 0);
  assert.match(
    (await terminals.run(`backup create --download b --master ${master} --tls-dir certs/client`)).stderr,
    /PERMISSION_DENIED/,
  );
  assert.equal((await terminals.run("status --master secure")).code, 0);
  assert.equal((await terminals.run("object status main --master secure --tls-dir certs")).code, 0);
  assert.ok(await child.stop(HANG_MS));
  const stopped = await terminals.run("status --master secure");
  assert.deepEqual([stopped.code, /no deployment of one process runs on secure/.test(stopped.stderr)], [3, true]);
});

test("without a module it offers kv, and creates no keyspace", async (t) => {
  await serve(t, "plain").ready();
  for (const words of ["shard create --app kv --voters 1", "kv put 1 greeting hello"]) {
    const { code, stderr } = await terminals.run(`${words} --master ./plain --timeout 10m`);
    assert.equal(code, 0, stderr);
  }
  assert.doesNotMatch((await terminals.run("keyspace list --master ./plain --json")).stdout, /main/);
});

test("without its host's directory it runs for the operator, and is not ready", async (t) => {
  await (await open({ objects: [Counter], data: join(cwd, "lost"), shards: 2, timeoutMs: HANG_MS })).close();
  rmSync(join(cwd, "lost", "host"), { recursive: true });
  const child = serve(t, "lost", MODULE);
  const answer = await fetch(`http://${(await child.ready()).httpAddress}/readyz`);
  assert.deepEqual([answer.status, await answer.text()], [503, "2 of 2 shards of keyspace main do not run\n"]);
  assert.match(readFileSync(child.logPath, "utf8"), /a directory of the host that is gone/);
});

test("the watchdog of open kills the process and names the command", async () => {
  writeFileSync(
    join(cwd, "spin.mjs"),
    `import { open } from ${urlOf("../../server/index.js")};
import { Counter } from "./${MODULE}";
const drumline = await open({ objects: [Counter], data: "spun", shards: 1, commandLimitMs: 200, timeoutMs: ${HANG_MS} });
await drumline.object(Counter, "a").spin();`,
  );
  const { code, errors } = await runProgram(["spin.mjs"], { cwd, stallMs: HANG_MS });
  assert.equal(code, "SIGKILL");
  assert.match(errors, /counter\.spin has not returned for 200 ms/);
});

test("with certificates it prints an https address", async (t) => {
  assert.equal((await terminals.run("certificates own-certs 127.0.0.1")).code, 0);
  const args = ["serve", MODULE, "--data", "https", "--ports", "0", "--objects-port", "0", "--tls-dir", "own-certs"];
  const child = spawn(process.execPath, [MAIN, ...args, "--shards", "1"], { cwd, stdio: ["ignore", "pipe", "ignore"] });
  t.after(() => child.kill("SIGKILL"));
  let printed = "";
  child.stdout.on("data", (bytes: Buffer) => (printed += bytes));
  await eventually("it is ready", () => printed.includes("Commands:"));
  assert.match(printed, /Over HTTP: https:\/\//);
});
