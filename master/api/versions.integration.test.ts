/** Tests the versions that operators see during a rolling upgrade: of current, older and silent hosts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { drumline } from "#gen/drumline.js";
import { MalformedError } from "../../shared/codec/bytes.js";
import {
  decodeHostDelta,
  decodeNodeHostInfo,
  encodeHostDelta,
  encodeNodeHostInfo,
  nodeHostInfoToWire,
} from "../../shared/wire/index.js";
import { bigDeployment, hostIdOf } from "../../test/kit/big-deployment.js";
import { info } from "../../test/kit/detect/detect-fixtures.js";
import { ReportStore } from "../detect/index.js";
import { toDetailedShardMessage } from "../views/shard-views.js";
import { buildHostListReply } from "../views/views.js";

const incarnation = { counter: 1, nonce: "0011223344556677" };
const SUMS = new Array<number>(64).fill(0);

function oldReport(hostId: string, sequence: number) {
  return nodeHostInfoToWire(info(hostId, 1, { sequence, incarnation, version: "0.10.0", featureLevel: 10 }));
}

test("hosts show their version: new ones, older ones, and silent ones", () => {
  const big = bigDeployment({ hosts: 3, shards: 1, silent: 0, zones: 1 });
  const reports = new ReportStore(1_000);
  const { NodeHostInfo, HostDelta } = drumline.v1;
  const builds = () =>
    buildHostListReply({ ...big.view, reports }).hosts.map(({ hostId, version, featureLevel }) => [
      hostId,
      version,
      featureLevel,
    ]);
  reports.onReport(info(hostIdOf(0), 1, { version: "0.11.0", featureLevel: 11 }));
  reports.onReport(decodeNodeHostInfo(NodeHostInfo.encode(oldReport(hostIdOf(1), 1)).finish()));
  const expected = [
    [hostIdOf(0), "0.11.0", 11],
    [hostIdOf(1), "0.10.0", 10],
    [hostIdOf(2), "", 0],
  ];
  assert.deepEqual(builds(), expected);
  const delta = decodeHostDelta(HostDelta.encode({ info: oldReport(hostIdOf(1), 2), sums: SUMS }).finish());
  assert.equal(reports.onDelta(delta), undefined);
  assert.deepEqual(builds(), expected, "a report of what changed tells the same");
  const { replicas } = toDetailedShardMessage({ ...big.view, reports }, big.plan, 1);
  assert.deepEqual(
    replicas.map((replica) => replica.version),
    ["0.11.0", "0.10.0", ""],
  );
});

test("a reserved host shows its reservation and its version", () => {
  const report = info(hostIdOf(0), 1, { incarnation, version: "0.11.0", featureLevel: 11, reserved: "pool=big" });
  const whole = encodeNodeHostInfo(report);
  const delta = encodeHostDelta({ info: report, gone: [], buckets: [], sums: SUMS, logSum: 0 });
  const big = bigDeployment({ hosts: 3, shards: 1, silent: 0, zones: 1 });
  for (const decoded of [decodeNodeHostInfo(whole), decodeHostDelta(delta).info]) {
    const reports = new ReportStore(1_000);
    reports.onReport(decoded);
    const [host] = buildHostListReply({ ...big.view, reports }).hosts;
    assert.deepEqual([host?.version, host?.featureLevel, host?.reserved], ["0.11.0", 11, "pool=big"]);
    assert.match(host?.reason ?? "", /reserved for pool=big/);
  }
  assert.throws(() => decodeNodeHostInfo(encodeNodeHostInfo({ ...report, reserved: "pool=\u001b" })), MalformedError);
});
