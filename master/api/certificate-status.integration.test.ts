/** Tests that the status has the expiry of the certificates of all masters and hosts, and the files that they refuse. */
import assert from "node:assert/strict";
import { chmodSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { NodeHost } from "../../nodehost/index.js";
import { SimBroker } from "../../nodehost/testkit/bus/sim-broker.js";
import { MasterClient } from "../../shared/client/index.js";
import { TestCa } from "../../test/kit/certificates.js";
import { TIMING } from "../../test/kit/deployment.js";
import { createSteadyEnv } from "../../test/kit/steady.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { Master } from "../loop/index.js";
import { startAdminService } from "./index.js";

const SETTINGS = { electionTicks: 10, heartbeatTicks: 1, snapshotEntries: 100, compactionOverhead: 10 };

/** The interval at which files are read again, which the test shortens. */
const POLL_MS = 10_000;

test("the status has the days left of each master, each host and the CA, and refused files", async (t) => {
  const [ca, dir, env] = [new TestCa(), await tempDir(), createSteadyEnv()];
  const every = env.timers.every.bind(env.timers);
  t.mock.method(env.timers, "every", (ms: number, call: () => void) => every(ms === POLL_MS ? 50 : ms, call));
  const parts: { close(): unknown }[] = [{ close: () => ca.remove() }];
  t.after(async () => {
    for (const part of parts.reverse()) await part.close();
  });
  const broker = new SimBroker({ env });
  const members = (await freePortTriples(2)).map((port, at) => {
    return { replicaId: at + 1, raftAddress: `127.0.0.1:${port}`, apiAddress: `127.0.0.1:${port + 1}` };
  });
  const common = { env, deploymentId: 7, rttMs: 20 };
  for (const { replicaId, raftAddress, apiAddress: address } of members) {
    const name = `m${replicaId}`;
    const mutualTls = ca.issue(name, { days: 100 * replicaId });
    const own = { bus: broker.createBus(name), raftAddress, dataDir: join(dir, name), mutualTls };
    const master = await Master.open({ ...common, ...own, members, timing: TIMING });
    parts.push(master);
    const tokenFile = ca.path(`${name}.tokens`);
    writeFileSync(tokenFile, "", { mode: 0o600 });
    const security = { mutualTls, tokenFile };
    parts.push(await startAdminService({ env, master, address, version: "test", settings: SETTINGS, security }));
    chmodSync(tokenFile, 0o644);
  }
  const tls = ca.issue("h", { days: 10 });
  const master = { nats: broker.createBus("h"), reportIntervalMs: TIMING.reportIntervalMs };
  const place = { raftAddress: "127.0.0.1:0", dataDir: join(dir, "h") };
  const host = await NodeHost.open({ ...common, ...place, master, mutualTls: tls });
  const admin = new MasterClient(members[0]?.apiAddress ?? "", { tls }, { timeoutMs: HANG_MS });
  parts.push(host, admin);
  const status = await eventually("all have reported", async () => {
    const { certificates } = await admin.detailed.status();
    return certificates?.certificates.length === 3 ? certificates : undefined;
  });
  assert.deepEqual(
    [...status.certificates, status.ca].map(({ holder, daysLeft }) => `${holder} ${daysLeft}`),
    [`host ${host.hostId} 9`, "master 1 99", "master 2 199", "CA 3649"],
  );
  assert.deepEqual([status.needsAttention, status.unknown], [true, []]);
  const metrics = host.writeHealthMetrics();
  for (const [label, end] of Object.entries({ own: status.certificates[0], ca: status.ca })) {
    const seconds = (end?.expiresAtMs ?? 0) / 1000;
    assert.ok(metrics.includes(`drumline_certificate_expiry_timestamp_seconds{certificate="${label}"} ${seconds}\n`));
  }

  await eventually("the status names the refusals", async () => {
    const notes = (await admin.detailed.status()).accessNotes?.join("\n") ?? "";
    return /^master 1: the previous tokens stay in force.*m1.tokens has mode 644.*\nmaster 2: .*m2.tokens/.test(notes);
  });
  writeFileSync(tls.certFile, "");
  await eventually("the status names the certificate of the host", async () => {
    const { accessNotes = [] } = await admin.detailed.status();
    return accessNotes.some((note) => note.startsWith(`host ${host.hostId}: the previous certificates stay in force`));
  });
});
