/** A master with certificates accepts or refuses unsigned reports, and lists their senders in either case. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, type TestContext, test } from "node:test";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { SimBroker } from "../../nodehost/testkit/bus/sim-broker.js";
import { fullReportSubject, withMessageSigning } from "../../shared/bus/index.js";
import type { ControlSignatures } from "../../shared/bus/port.js";
import { encodeNodeHostInfo } from "../../shared/wire/index.js";
import { TestCa } from "../../test/kit/certificates.js";
import { info } from "../../test/kit/detect/detect-fixtures.js";
import { createSteadyEnv } from "../../test/kit/steady.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually } from "../../test/kit/wait.js";
import { deriveDetectorTiming } from "../detect/index.js";
import { Master } from "./master.js";

const DEPLOYMENT = 1;
const ca = new TestCa();
after(() => ca.remove());
const [own, host] = [ca.issue("master"), ca.issue("host")];
const START = { incarnation: { counter: 1, nonce: "0011223344556677" } };
const report = (hostId: string): Uint8Array => encodeNodeHostInfo({ ...info(hostId, 1), ...START });

/** The hosts and the unverified senders that a master knows after a forged report of h1 and a signed one of h2. */
async function heard(t: TestContext, controlSignatures: ControlSignatures) {
  const env = createSteadyEnv();
  const broker = new SimBroker({ env });
  const [anybody, bus] = [broker.createBus("anybody"), broker.createBus("master")];
  const signing = withMessageSigning(broker.createBus("host"), { mutualTls: host, signatures: "accept", env });
  const [port = 0] = await freePortTriples(1);
  const raftAddress = `127.0.0.1:${port}`;
  const members = [{ replicaId: 1, raftAddress, apiAddress: `127.0.0.1:${port + 1}` }];
  const place = { deploymentId: DEPLOYMENT, raftAddress, members, dataDir: join(await tempDir(), "m1") };
  const security = { mutualTls: own, controlSignatures };
  const master = await Master.open({ env, bus, timing: deriveDetectorTiming(2_000), ...place, ...security });
  t.after(() => master.close());
  await signing.ready({ timeoutMs: 10_000 });
  anybody.publish(fullReportSubject(DEPLOYMENT), report("h1"));
  anybody.publish(`drumline.${DEPLOYMENT}.probe.2-abcd`, new Uint8Array());
  signing.publish(fullReportSubject(DEPLOYMENT), report("h2"));
  const hosts = () => [...master.detector.view().hosts.keys()].sort();
  await eventually("the signed report is heard", () => hosts().includes("h2"));
  return { hosts: hosts(), unverified: master.unverified.list() };
}

const reason = "no signature";
const UNVERIFIED = [
  { sender: "host h1", reason },
  { sender: "master 2", reason },
];

test("`require` refuses a forged report, `accept` takes it; both list its sender", async (t) => {
  const bySender = (a: { sender: string }, b: { sender: string }): number => (a.sender < b.sender ? -1 : 1);
  const required = await heard(t, "require");
  assert.deepEqual([required.hosts, required.unverified.sort(bySender)], [["h2"], UNVERIFIED]);
  const accepted = await heard(t, "accept");
  assert.deepEqual([accepted.hosts, accepted.unverified.sort(bySender)], [["h1", "h2"], UNVERIFIED]);
});
