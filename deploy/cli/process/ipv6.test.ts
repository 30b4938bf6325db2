import assert from "node:assert/strict";
import { Server } from "node:net";
import { type TestContext, test } from "node:test";
import { listenAddressesOf, loadConfig } from "../../../shared/config/index.js";
import { silentLogger } from "../../../shared/env/env.js";
import { withReachableListenHost } from "./own-name.js";

/** `code` is the error with which the kernel rejects an IPv6 socket. */
async function listenAddresses(t: TestContext, code: string | undefined): Promise<unknown[]> {
  t.mock.method(Server.prototype, "listen", function (this: Server, _address: object, onListening: () => void) {
    if (code === undefined) onListening();
    else this.emit("error", Object.assign(new Error(code), { code }));
    return this;
  });
  const flags = { data: "d", ports: "7500", host: "pod-0", listenHost: "::", httpAddress: "[::]:7502" };
  const { values } = loadConfig("nodehost", { flags, env: {}, file: undefined });
  const { apiAddress, httpAddress } = listenAddressesOf(await withReachableListenHost(values, silentLogger));
  return [apiAddress, httpAddress];
}

test(":: is bound if the kernel has IPv6", async (t) => {
  assert.deepEqual(await listenAddresses(t, undefined), ["[::]:7501", "[::]:7502"]);
});

test(":: falls back to 0.0.0.0 if the kernel has no IPv6", async (t) => {
  assert.deepEqual(await listenAddresses(t, "EAFNOSUPPORT"), ["0.0.0.0:7501", "0.0.0.0:7502"]);
});
