/** Tests the listen addresses of a process, the addresses that it announces, and addresses that do not exist yet. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { type AddressInfo, connect, createServer } from "node:net";
import * as path from "node:path";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { tempDir } from "../../../test/kit/temp.js";
import { HANG_MS } from "../../../test/kit/wait.js";
import { DrumlineProcess } from "../local/drumline-process.js";
import { freePortTriples } from "../local/ports.js";

const MAIN = fileURLToPath(new URL("../main.js", import.meta.url));
/** Nothing else listens on this address, so a connection proves that it was bound. */
const TOLD = "127.0.0.5";
/** Reserved for documentation: no machine has this address. */
const MISSING = "192.0.2.1";

async function start(t: TestContext, kind: string, args: readonly string[]): Promise<DrumlineProcess> {
  const folder = await tempDir();
  // Replaces the NATS server and never answers.
  const nats = createServer((socket) => socket.on("error", () => {})).listen(0, "127.0.0.1");
  await once(nats, "listening");
  t.after(() => nats.close());
  const place = ["--data", path.join(folder, kind), "--deployment-id", "5", "--log-level", "error", "--json"];
  const bus = ["--nats", `nats://127.0.0.1:${(nats.address() as AddressInfo).port}`];
  const logPath = path.join(folder, "log");
  const child = new DrumlineProcess({ name: kind, args: [MAIN, kind, ...place, ...bus, ...args], logPath });
  t.after(() => child.stop());
  return child;
}

async function isBound(address: string, host: string): Promise<boolean> {
  const socket = connect(Number(address.slice(address.lastIndexOf(":") + 1)), host);
  try {
    await once(socket, "connect");
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}

for (const kind of ["master", "nodehost"]) {
  test(`${kind}: listenHost binds the Raft port, the API and HTTP; others get the public host name`, async (t) => {
    const [port = 0] = await freePortTriples(1);
    const masters = kind === "master" ? ["--masters", `${TOLD}:${port}`] : [];
    const args = ["--host", TOLD, "--listen-host", "127.0.0.1", "--ports", String(port), ...masters];
    const { raftAddress, apiAddress, httpAddress } = await (await start(t, kind, args)).ready();
    const reported = [raftAddress, apiAddress, httpAddress];
    assert.deepEqual(
      reported,
      [0, 1, 2].map((offset) => `${TOLD}:${port + offset}`),
    );
    for (const address of reported) {
      assert.deepEqual([await isBound(address, "127.0.0.1"), await isBound(address, TOLD)], [true, false], address);
    }
  });
}

test("without certificates or insecure, no process starts beyond loopback, and its directory is not created", async () => {
  const folder = await tempDir();
  const data = path.join(folder, "data");
  const own = ["--data", data, "--deployment-id", "5", "--ports", "7400"];
  const commands = [
    ["broker", "--host", MISSING],
    ["nodehost", ...own, "--host", MISSING],
    // The master binds its address in the list, although `host` is loopback.
    ["master", ...own, "--masters", `${MISSING}:7400`],
    ["serve", "--data", data, "--listen-host", MISSING],
    ["serve", "--data", data, "--host", MISSING],
    ["serve", ...own, "--host", MISSING, "--masters", `${MISSING}:7300,192.0.2.2:7300,192.0.2.3:7300`],
  ];
  for (const args of commands) {
    const started = promisify(execFile)(process.execPath, [MAIN, ...args], { cwd: folder, timeout: HANG_MS });
    await assert.rejects(started, { code: 2, stderr: /192\.0\.2\.1 is not a loopback address.*insecure/ });
    await started.catch(({ stdout, stderr }) => assert.doesNotMatch(stdout + stderr, /FOUNDING/));
    assert.ok(!existsSync(data), args[0]);
  }
});

test("an address that this machine does not have yet leads to a retry, not to a usage error", async (t) => {
  for (const flag of ["--raft-address", "--http-address"]) {
    const args = ["--raft-address", "127.0.0.1:0", flag, `${MISSING}:0`, "--insecure", "true"];
    const child = await start(t, "nodehost", args);
    await assert.rejects(child.ready());
    assert.deepEqual(await child.exited, { code: 1, signal: null }, flag);
  }
});
