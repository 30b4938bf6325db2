/** Tests of hosts with different wire versions that every transport must pass. */
import assert from "node:assert/strict";
import { numbered } from "./suite-kit.js";
import type { ClusterTest } from "./test-cluster.js";

export function registerVersionTests(clusterTest: ClusterTest): void {
  for (const version of [1, 3]) {
    clusterTest(`a host that only speaks wire version ${version} is refused, typed on both sides`, async (c) => {
      const a = await c.host({ host: 1 });
      const b = await c.host({ host: 2, wireVersions: [version, version] });
      c.send(a, b.hostId, numbered(1));
      await a.recorder.until(() => a.recorder.refused.length === 1);
      await b.recorder.until(() => b.recorder.refused.length === 1);
      assert.equal(a.recorder.refused[0]?.code, "DL_ERR_VERSION");
      assert.equal(b.recorder.refused[0]?.code, "DL_ERR_VERSION");
      assert.equal(b.recorder.received.length, 0);
    });
  }

  clusterTest("a host that also speaks other wire versions is accepted", async (c) => {
    const a = await c.host({ host: 1 });
    const b = await c.host({ host: 2, wireVersions: [1, 3] });
    c.send(a, b.hostId, numbered(1));
    c.send(b, a.hostId, numbered(2));
    await b.recorder.until(() => b.recorder.numbers.includes(1));
    await a.recorder.until(() => a.recorder.numbers.includes(2));
  });
}
