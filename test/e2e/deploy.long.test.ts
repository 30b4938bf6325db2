/**
 * Tests the files in deploy/ with real processes: the NATS server runs with the given configuration and its two users,
 * a master and a NodeHost export all metrics that Grafana and the alerts query, and the master serves the dashboard.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { initFileText } from "../../shared/config/index.js";
import { skipWithoutNatsServer, startNatsServer } from "../kit/bus/nats-server.js";
import { MAIN, ROOT, tempDir } from "../kit/end-to-end.js";
import { eventually } from "../kit/wait.js";

const run = promisify(execFile);

/** Metrics that are exported only after a certain event, with certificates, or by other processes. */
const LATE = [
  "drumline_archive_mark_age_seconds",
  "drumline_directory_refused",
  "drumline_certificate_expiry_timestamp_seconds",
  "drumline_access_files_refused",
];

function metricsAskedFor(): Set<string> {
  const texts = ["grafana.json", "alerts.yml"].map((name) =>
    readFileSync(join(ROOT, "deploy/monitoring", name), "utf8"),
  );
  return new Set(texts.join("\n").match(/\b(drumline_[a-z0-9_]+|process_[a-z_]+|nodejs_[a-z0-9_]+)\b/g));
}

test("a master and a host run with the users of deploy/nats, and export the metrics that monitoring queries", {
  skip: skipWithoutNatsServer(),
}, async (t) => {
  const directory = await tempDir();
  await run("sh", [join(ROOT, "deploy/certificates.sh"), "nats", "nats"], { cwd: directory });
  const conf = readFileSync(join(ROOT, "deploy/nats/server.conf"), "utf8")
    .replace(/^http: .*$/m, "")
    .replaceAll("/etc/drumline-nats", join(directory, "nats"));
  writeFileSync(join(directory, "server.conf"), conf);
  Object.assign(process.env, { NATS_MASTER_PASSWORD: "for-masters", NATS_NODEHOST_PASSWORD: "for-hosts" });
  const server = await startNatsServer(["-c", join(directory, "server.conf")]);
  t.after(() => server.stop());
  const [port = 0] = await freePortTriples(1);
  const config = join(directory, "drumline.yaml");
  const nats = [`nats://127.0.0.1:${server.port}`];
  writeFileSync(config, initFileText({ deploymentId: 7, masters: [`127.0.0.1:${port}`], nats }));
  const start = (kind: string, ports: number, password: string): DrumlineProcess => {
    const login = ["--nats-user", kind, "--nats-password", password, "--nats-ca", join(directory, "nats/ca.crt")];
    const place = ["--config", config, "--data", join(directory, kind), "--ports", String(ports), "--down-after", "5s"];
    const args = [MAIN, kind, ...place, ...login, "--json"];
    const child = new DrumlineProcess({ name: kind, args, logPath: join(directory, `${kind}.log`) });
    t.after(() => child.stop());
    return child;
  };
  const master = await start("master", port, "for-masters").ready();
  const host = await start("nodehost", 0, "for-hosts").ready();
  const textAt = async (address: string, path: string): Promise<string> => {
    return await (await fetch(`http://${address}${path}`)).text();
  };
  // Reports arrive and requests are answered, so the host becomes up and gets a shard.
  await eventually("the master hears the host", async () => {
    return /^drumline_master_hosts_up 1$/m.test(await textAt(master.httpAddress, "/metrics"));
  });
  assert.match(await textAt(master.httpAddress, "/"), /<title>Drumline<\/title>/);
  await eventually("the dashboard names the host", async () => {
    const answer: { readonly names: object } = JSON.parse(await textAt(master.httpAddress, "/api/overview"));
    return Object.values(answer.names).includes(host.raftAddress);
  });
  assert.equal((await fetch(`http://${host.httpAddress}/`)).status, 404, "a NodeHost has none");
  const exported = `${await textAt(master.httpAddress, "/metrics")}\n${await textAt(host.httpAddress, "/metrics")}`;
  const names = new Set([...exported.matchAll(/^([a-z][a-z0-9_]*)/gm)].map(([name]) => name));
  // A metric of objects has no series until a keyspace exists; object-errors.long.test.ts checks their values.
  // The same holds for the hot shards until a host is overloaded.
  for (const [, name = "", kind] of exported.matchAll(/^# TYPE (drumline_(?:object|overload)\w+) (\w+)$/gm)) {
    names.add(kind === "histogram" ? `${name}_bucket` : name);
  }
  const missing = [...metricsAskedFor()].filter((name) => !names.has(name) && !LATE.includes(name));
  assert.deepEqual(missing, []);
});
