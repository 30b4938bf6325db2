/** Machines as Debian installs them, and machines whose address or name comes late at boot. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { appendFileSync, cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { MACHINE_TEST, withMachines } from "../../kit/machines.js";

const NAMES = ["a", "b", "c", "d"];
/** That of a user who is not root. */
const PATH = "/usr/local/bin:/usr/bin:/bin";

test("machines that map their own name to 127.0.1.1 form a deployment, and NATS joins by name", MACHINE_TEST, (t) =>
  withMachines(t, { count: 4 }, async (world) => {
    const { a, b, c, all } = world;
    const d = world.machine(3);
    const isInSbin = spawnSync("/usr/sbin/nats-server", ["--version"]).status === 0;
    for (const machine of all) {
      const lines = all.map((other) => `${other === machine ? "127.0.1.1" : other.address} ${NAMES[other.at]}\n`);
      writeFileSync(join(machine.dir, "hosts"), `127.0.0.1 localhost\n${lines.join("")}`);
      machine.wrap("sh", "-c", 'mount --bind hosts /etc/hosts && exec "$@"', "sh");
      if (isInSbin) machine.wrap("env", `PATH=${PATH}`);
    }
    await a.succeeds("certificates certs a b c d");
    await a.succeeds("cluster found --data ./data --masters a,b,c --tls-dir certs");
    world.shareSettings();
    for (const { dir } of [b, c, d]) cpSync(join(a.dir, "certs"), join(dir, "certs"), { recursive: true });
    for (const machine of [a, b, c]) machine.serve(`--host ${NAMES[machine.at]} --shards 1`);
    await a.says(/a is the loopback address 127\.0\.1\.1 .* bound to all interfaces[\s\S]*is complete/);
    await assert.rejects(fetch(`http://${a.address}:7402/metrics`), "the port without a login stays closed");

    // d dials only a, so b and c learn of its NATS server from that of a.
    const settings = join(d.dir, "drumline.yaml");
    writeFileSync(settings, readFileSync(settings, "utf8").replace(/^.*- b:7400\n.*- c:7400$/m, "  - d:7400"));
    appendFileSync(settings, "logLevel: debug\n");
    d.serve("--host d");
    for (const { address } of [b, c])
      await d.says(new RegExp(`${address}:\\d+ .*(Route connection created|TLS route handshake)`));
    assert.doesNotMatch(d.log, /TLS route handshake/);
  }),
);

test("with certificates, other machines reach probes and metrics, but only a published dashboard", MACHINE_TEST, (t) =>
  withMachines(t, { tls: true }, async (world) => {
    const { a, b, c } = world;
    const statusesOf = (origin: string): Promise<number[]> =>
      Promise.all(
        ["livez", "metrics", "", "api/shards"].map(async (path) => (await fetch(`${origin}/${path}`)).status),
      );
    c.wrap("env", `DRUMLINE_HTTP_ADDRESS=${c.address}:7502`);
    await world.found(1);
    assert.deepEqual(await statusesOf(`http://${a.address}:7402`), [200, 200, 403, 403]);
    assert.deepEqual(await statusesOf(`http://${c.address}:7402`), [200, 200, 200, 200]);

    writeFileSync(join(b.dir, "single.yaml"), "tlsDir: certs\n");
    await b.crash();
    b.serve("--config single.yaml --data single --listen-host 0.0.0.0");
    await b.says(/Dashboard: http:\/\/127\.0\.0\.1:7502\//);
    assert.deepEqual(await statusesOf(`http://${b.address}:7502`), [200, 200, 403, 403]);
  }),
);

test(
  "a server whose address or name is not available yet exits with 1, so that it is started again",
  MACHINE_TEST,
  (t) =>
    withMachines(t, {}, async ({ a }) => {
      // Names are looked up in /etc/hosts only.
      writeFileSync(join(a.dir, "nsswitch.conf"), "hosts: files\n");
      a.wrap("sh", "-c", 'mount --bind nsswitch.conf /etc/nsswitch.conf && exec "$@"', "sh");
      a.wrap("env", "DRUMLINE_INSECURE=true");
      const late = "198.51.100.1";
      const several = "--deployment-id 7 --masters";
      const commands = [
        `serve --host ${late} ${several} ${late}:7400`,
        `serve --host late ${several} late:7400`,
        `serve --host ${late} ${several} ${a.address}:7400`,
        `serve --host ${late} ${several} ${late}:7400 --nats 127.0.0.1:4222`,
        `nodehost --host ${late} --ports 7600 --instances 2 --deployment-id 7`,
        "nodehost --raft-address 127.0.0.1:0 --api-address late:7701 --deployment-id 7",
      ];
      for (const [at, command] of commands.entries()) {
        const { code, stderr } = await a.run(`${command} --data data-${at}`);
        assert.deepEqual([code, /DL_ERR_INVALID_ADDRESS/.test(stderr)], [1, true], `${command}: ${stderr}`);
      }

      const alone = a.serve("--ports 7402");
      await a.says(/FOUNDING A NEW DEPLOYMENT[\s\S]*Commands:/);
      const busy = await a.run(`serve --host ${a.address} ${several} ${a.address}:7400 --data busy`);
      assert.deepEqual([busy.code, /ADDRESS_IN_USE.*nats-server/.test(busy.stderr)], [1, true], busy.stderr);
      alone.signal("SIGTERM");
      await alone.exited;
      const again = a.serve();
      await a.says(/Commands:/);
      assert.doesNotMatch(again.output, /FOUNDING/);
    }),
);
