/**
 * Tests `cluster found` and `cluster grow` on real directories, and what `serve` makes of a directory and its settings.
 */

import assert from "node:assert/strict";
import { once } from "node:events";
import { cpSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { shrinkToSurvivors } from "../../../../nodehost/index.js";
import { loadConfig } from "../../../../shared/config/index.js";
import { tempDir } from "../../../../test/kit/temp.js";
import { masterAndHostDirectoriesOf, readServeFile, writeServeFile } from "../../../server/directory.js";
import { startSingleProcess } from "../../../server/single.js";
import { resolveMasterApiAddresses } from "../../common/masters.js";
import { Output } from "../../common/output.js";
import type { Flags } from "../../flags/flag.js";
import type { FOUND_OR_GROW } from "../../flags/local.js";
import { runCertificates } from "../../setup/certificates.js";
import { foundOrGrowCluster } from "./found-and-grow.js";
import {
  type PendingClusterGrowth,
  readPendingClusterGrowth,
  removePendingClusterGrowth,
  writePendingClusterGrowth,
} from "./growth-file.js";
import { claimMachineDataDirectory } from "./machine-directory.js";
import { deriveMachineSettings, type MachineSettings } from "./machine-settings.js";

type FoundOrGrowFlags = Partial<Flags<typeof FOUND_OR_GROW>>;

class Silent extends Output {
  readonly notes: string[] = [];
  override line(): void {}
  override note(text: string): void {
    this.notes.push(text);
  }
}

async function project() {
  const dir = await tempDir();
  const [data, config] = [join(dir, "my däta"), join(dir, "drumline.yaml")];
  const runCommand = (kind: PendingClusterGrowth["kind"], flags: FoundOrGrowFlags = {}, path = config): Promise<void> =>
    foundOrGrowCluster(
      new Silent(false),
      kind,
      { data, masters: "a,b,c", nats: "nats://n:4222", tlsDir: undefined, insecure: true, ...flags },
      { configPath: path, resolve: async () => undefined },
    );
  const claim = (host: string): Promise<void> => {
    const file = { path: config, text: readFileSync(config, "utf8") };
    return claimMachineDataDirectory(
      data,
      deriveMachineSettings(loadConfig("serve", { flags: { data, host }, env: {}, file })),
    );
  };
  return { dir, data, config, runCommand, claim };
}

async function masterOf(data: string): Promise<unknown> {
  const place = { dataDir: masterAndHostDirectoriesOf(data).master, shardId: 0 };
  const { before } = await shrinkToSurvivors({ ...place, target: "x:1", dryRun: true });
  return [...before.voters.values(), before.lineage];
}

function settingsOf(flags: object): MachineSettings {
  const all = { data: "d", deploymentId: "7", masters: "a:7400,B:7400,c:8400", host: "b", ...flags };
  return deriveMachineSettings(loadConfig("serve", { flags: all, env: {}, file: undefined }));
}

test("grow moves the master once, resumes after each interruption, and ends single-process use of the directory", async () => {
  const { dir, data, config, runCommand, claim } = await project();
  await assert.rejects(runCommand("grow"), /holds no deployment/);
  assert.ok(!existsSync(data) && !existsSync(config));
  const options = { settings: { data }, apps: [], shards: 1, calls: {}, logger: undefined, onFatal: assert.ifError };
  const single = await startSingleProcess(options);
  await assert.rejects(runCommand("grow"), /stop it first/).finally(() => single.close());
  const { deploymentId = 0 } = (await readServeFile(data)) ?? {};

  await assert.rejects(runCommand("found"), /keep its data with drumline cluster grow/);
  await assert.rejects(runCommand("grow", {}, join(dir, "missing", "x.yaml")), /cannot write/);
  writeFileSync(config, "deploymentId: 5\n");
  await assert.rejects(runCommand("grow"), { code: "DL_ERR_DEPLOYMENT_MISMATCH" });
  writeFileSync(config, `deploymentId: ${deploymentId}\nmasters: a:7400,b:7400,c:7400\n`);
  await assert.rejects(claim("a"), /holds a deployment of one process/);
  assert.equal((await readServeFile(data))?.mode, "single", "a refusal changes nothing");

  writeFileSync(config, "\uFEFF# mine\r\nlabels: {rack: 007} # too\r\n");
  const moving = { version: 1, kind: "grow", master: "a:7400", step: "move", lineageBefore: 0, lineage: 0 } as const;
  await writePendingClusterGrowth(data, moving);
  await writeServeFile(data, { deploymentId, mode: "cluster" });
  for (const isInterrupted of [true, false, false]) {
    await runCommand("grow");
    assert.deepEqual(await masterOf(data), ["a:7400", 1]);
    assert.deepEqual(await readPendingClusterGrowth(data), { ...moving, step: "order", lineage: 1 });
    if (!isInterrupted) continue;
    await writePendingClusterGrowth(data, moving);
    await assert.rejects(claim("a"), /was interrupted/);
  }
  assert.match(
    readFileSync(config, "utf8"),
    new RegExp(`^# mine\\s+labels: .*007.* # too\\s+deploymentId: ${deploymentId}`),
  );
  await assert.rejects(startSingleProcess(options), /several machines/);
  await claim("a");
  for (const host of ["b", "d"]) await assert.rejects(claim(host), /directory of the master at a:7400/);

  await runCommand("grow", { masters: "2001:db8::1,b:9400,c" });
  assert.deepEqual(await masterOf(data), ["[2001:db8::1]:7400", 2]);
  assert.deepEqual(await readPendingClusterGrowth(data), {
    ...moving,
    master: "[2001:db8::1]:7400",
    step: "order",
    lineage: 2,
  });
  await removePendingClusterGrowth(data);
  for (const kind of ["grow", "found"] as const) await assert.rejects(runCommand(kind), /already/);
});

test("grow refuses what serve would refuse, and asks about names and ports, before it changes anything", async (t) => {
  const { dir, data, config } = await project();
  const options = { settings: { data }, apps: [], shards: 1, calls: {}, logger: undefined, onFatal: assert.ifError };
  await (await startSingleProcess(options)).close();
  const busy = createServer().listen(0, "127.0.0.1");
  t.after(() => busy.close());
  await once(busy, "listening");
  const masters = `a:${Object(busy.address()).port - 1},b,c`;
  const output = new Silent(false);
  const tlsDir = join(dir, "certs");
  await runCertificates(output, tlsDir, ["a", "b"], { client: [] });
  /** Resolves to the error and the warnings. */
  const grow = async (settings: string, addresses: Readonly<Record<string, string>>, flags: FoundOrGrowFlags = {}) => {
    writeFileSync(config, `ports: 0\n${settings}`);
    output.notes.length = 0;
    const context = {
      configPath: config,
      resolve: async (name: string) => addresses[name],
      confirm: async () => false,
    };
    const all = { data, masters, nats: "nats://n:4222", tlsDir: undefined, insecure: true, ...flags };
    const error = await foundOrGrowCluster(output, "grow", all, context).then(
      () => assert.fail("it has grown"),
      String,
    );
    assert.equal((await readServeFile(data))?.mode, "single");
    assert.equal(readFileSync(config, "utf8"), `ports: 0\n${settings}`);
    return [error, ...output.notes].join("\n");
  };

  const doubts = await grow("", { a: "127.0.0.1", b: "192.0.2.2" });
  assert.match(doubts, /is unchanged\n.*name c has no address.*\n.*a is the loopback address/);
  assert.match(doubts, /127\.0\.0\.1:\d+ \(the master\).*EADDRINUSE/);
  const elsewhere = await grow("", { a: "192.0.2.1", b: "192.0.2.2", c: "192.0.2.2" });
  assert.match(elsewhere, /b and c are both 192.0.2.2.*\n.*a is 192.0.2.1, which this machine does not have/);
  assert.match(await grow("", {}, { tlsDir: join(tlsDir, "b") }), /its certificate is not for a/);
  cpSync(join(tlsDir, "b", "tls.key"), join(tlsDir, "a", "tls.key"));
  assert.match(await grow("", {}, { tlsDir }), /^OpError.*tls.key does not belong to/);
  assert.match(await grow("backupDir: /b\nbackupSchedule: nightly\n", {}), /^OpError.*backupSchedule/);
  assert.match(await grow("", {}, { masters: "127.0.0.1,b,c" }), /^OpError.*cannot reach it/);
});

test("found and grow need certificates or --insecure for other machines, and write --insecure to the settings", async () => {
  const { data, config, runCommand } = await project();
  for (const kind of ["found", "grow"] as const) {
    await assert.rejects(runCommand(kind, { insecure: false }), /a is not a loopback address.*set insecure/);
  }
  assert.ok(!existsSync(data) && !existsSync(config));
  await runCommand("found", { insecure: false, masters: "127.0.0.1,127.0.0.2,127.0.0.3" });
  await runCommand("found");
  assert.match(readFileSync(config, "utf8"), /^insecure: true$/m);
});

test("--master with the directory of a cluster machine uses the masters in its settings", async () => {
  const { data, config, runCommand } = await project();
  await runCommand("found");
  assert.deepEqual(resolveMasterApiAddresses(data, config, assert.fail), ["a:7401", "b:7401", "c:7401"]);
  writeFileSync(config, "deploymentId: 5\nmasters: x:7400\n");
  assert.throws(
    () => resolveMasterApiAddresses(data, config, assert.fail),
    /is one machine of deployment \d+.*--config/,
  );
});

test("found keeps its id when it is repeated, and refuses lists that cannot lose a machine", async () => {
  const { data, config, runCommand, claim } = await project();
  await assert.rejects(runCommand("found", { masters: "a,b" }), /names 2 machines/);
  await assert.rejects(runCommand("found", { masters: "a,b,c,d,e,f,g,h" }), /names 8 machines/);
  await assert.rejects(runCommand("found", { masters: "a,A:8400,c" }), /on one machine/);
  await assert.rejects(runCommand("found", { masters: "a:65532,b,c" }), /expected 1 to 65531/);
  await assert.rejects(runCommand("found", { masters: "a:x,b,c" }), { code: "DL_ERR_INVALID_CONFIG" });
  assert.ok(!existsSync(data) && !existsSync(config));
  await runCommand("found");
  const text = readFileSync(config, "utf8");
  await runCommand("found");
  assert.equal(readFileSync(config, "utf8"), text);
  await claim("a");
  await assert.rejects(claim("b"), /start with an empty directory/);
  await assert.rejects(runCommand("grow"), /holds no deployment/);
  writeFileSync(join(data, "growth.json"), "{");
  await assert.rejects(claim("a"), /growth.json is damaged/);
});

test("a machine finds its master by its name, and the NATS servers beside the masters", () => {
  const { master, host, withNats } = settingsOf({ httpAddress: "127.0.0.1:7502" });
  assert.deepEqual([master?.raftAddress, master?.values.httpAddress], ["B:7400", "127.0.0.1:7402"]);
  assert.deepEqual(host.nats, ["nats://a:7403", "nats://B:7403", "nats://c:8403"]);
  assert.equal(withNats.length, 3);
  assert.equal(settingsOf({ host: "d" }).master, undefined);
  assert.equal(settingsOf({ host: "d", spareMasters: "d:7400" }).master?.raftAddress, "d:7400");
  assert.deepEqual(settingsOf({ nats: "n:4222" }).withNats, []);
  const tls = { tlsCa: "ca", tlsCert: "cert", tlsKey: "key" };
  assert.equal(settingsOf(tls).host.natsCa, "ca");
  assert.throws(() => settingsOf({ host: undefined }), /name this machine with --host/);
  assert.throws(() => settingsOf({ deploymentId: undefined }), /cluster found or drumline cluster grow/);
  assert.throws(() => settingsOf({ natsToken: "secret" }), /natsToken is set, but nats is not/);
});
