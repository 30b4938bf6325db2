/** Tests that the ports of an embedded host stay on loopback without certificates. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { tempDir } from "../../test/kit/temp.js";
import { serveObjects } from "../objects.js";
import { NodeHost } from "./nodehost.js";

/** Reserved for documentation: no machine has this address, so a host that may listen there fails to bind it. */
const OUTSIDE = "192.0.2.1:0";
const LOCAL = { raftAddress: "127.0.0.1:0", apiAddress: "127.0.0.1:0" };
const REFUSED = { code: "DL_ERR_INVALID_CONFIG", message: /mutualTls.*insecure: true/ };
const NOT_BOUND = { code: "DL_ERR_INVALID_ADDRESS" };

test("a host without certificates binds no address beyond loopback, unless it is insecure", async () => {
  for (const name of ["raftAddress", "listenAddress", "apiAddress", "apiListenAddress"]) {
    const options = { ...LOCAL, dataDir: join(await tempDir(), "data"), [name]: OUTSIDE };
    await assert.rejects(NodeHost.open(options), REFUSED, name);
    assert.ok(!existsSync(options.dataDir), name);
    await assert.rejects(NodeHost.open({ ...options, insecure: true }), NOT_BOUND, name);
  }
});

test("the port of objects follows the options of its host, and an announced address is not checked", async (t) => {
  const behindProxy = { raftAddress: OUTSIDE, listenAddress: LOCAL.raftAddress, apiAddress: LOCAL.apiAddress };
  for (const insecure of [false, true]) {
    const host = await NodeHost.open({ ...behindProxy, dataDir: await tempDir(), insecure });
    t.after(() => host.close());
    await assert.rejects(serveObjects(host, { address: OUTSIDE }), insecure ? NOT_BOUND : REFUSED);
  }
});
