import assert from "node:assert/strict";
import { test } from "node:test";
import { Output } from "../common/output.js";
import { runConfigPrint } from "./config-print.js";

test("config print refuses each port that other machines would reach without certificates", async () => {
  const output = Object.assign(new Output(false), { line: () => {}, note: () => {} });
  const print = (flags: Record<string, string>) => runConfigPrint(output, "nodehost", flags, undefined);
  const local = { raftAddress: "127.0.0.1:1", apiAddress: "127.0.0.1:2" };
  for (const exposed of [
    { listenHost: "0.0.0.0" },
    { host: "192.0.2.1" },
    { ...local, raftAddress: "192.0.2.1:1" },
    { ...local, apiAddress: "[::]:2" },
    { ...local, listenHost: "::" },
    { ...local, host: "192.0.2.1", objectsPort: "0" },
  ]) {
    await assert.rejects(print(exposed), { code: "DL_ERR_INVALID_CONFIG", message: /set tlsDir.*set insecure/ });
    await print({ ...exposed, insecure: "true" });
    await print({ ...exposed, tlsCa: "a", tlsCert: "b", tlsKey: "c" });
  }
  await print({ host: "192.0.2.1", listenHost: "127.0.0.1", objectsPort: "0" });
  await print({ httpAddress: "0.0.0.0:7502" });
});
