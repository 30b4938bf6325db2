/**
 * A deployment with all security features: certificates created by the commands in docs/operate/security.md, TLS and a
 * password for NATS, signed control messages, and roles. Shards are created, a host dies and is replaced, and callers
 * without the required role are refused.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { skipWithoutNatsServer, startNatsServer } from "../kit/bus/nats-server.js";
import { limitOf, ROOT, tempDir } from "../kit/end-to-end.js";
import { type OpenCommand, Terminals, TYPED } from "../kit/terminal.js";

interface Shards {
  readonly shards: readonly {
    readonly state: string;
    readonly reason: string;
    readonly replicas: readonly { readonly hostId: string; readonly running: boolean }[];
  }[];
}

const NATS_LOGIN = { natsUser: "drumline", natsPassword: "0123456789abcdef" };

/** Runs the shell blocks of the guide, and adds the machine host1 and the callers eve and shop. All is on loopback. */
function makeCertificates(dir: string): void {
  const guide = readFileSync(join(ROOT, "docs/operate/security.md"), "utf8");
  const [machines, nats] = Array.from(guide.matchAll(/```sh\n([\s\S]*?)```/g), ([, block]) => block);
  assert.ok(machines !== undefined && nats !== undefined, "the guide has two blocks of shell");
  const more = "npx drumline certificates certs host1=127.0.0.1 --client eve=read --client shop=data\n";
  const commands = `${machines}${more}cd certs\n${nats}`
    .replaceAll("npx drumline", '"$NODE" "$PACKAGE/deploy/drumline.cjs"')
    .replace("../node_modules/drumline", '"$PACKAGE"')
    .replace("nats.example", "127.0.0.1");
  const env = { ...process.env, NODE: process.execPath, PACKAGE: ROOT };
  execFileSync("sh", ["-e", "-c", commands], { cwd: dir, env, stdio: ["ignore", "ignore", "pipe"] });
}

function tlsLines(name: string): string {
  return `tlsCa: certs/${name}/ca.crt\ntlsCert: certs/${name}/tls.crt\ntlsKey: certs/${name}/tls.key\n`;
}

test("with encryption and authenticated callers, a killed host is replaced", {
  skip: skipWithoutNatsServer(),
}, async (t) => {
  const limit = limitOf(t);
  const dir = await tempDir();
  makeCertificates(dir);
  const ofNats = join(dir, "certs/nats");
  const tls = ["--tls", "--tlscert", join(ofNats, "tls.crt"), "--tlskey", join(ofNats, "tls.key")];
  const server = await startNatsServer([...tls, "--user", NATS_LOGIN.natsUser, "--pass", NATS_LOGIN.natsPassword]);
  t.after(() => server.stop());
  const terminals = new Terminals(dir);
  t.after(() => terminals.close());

  const ports = await freePortTriples(3);
  const init = `init --masters ${ports.join(",")} --nats nats://127.0.0.1:${server.port} --down-after 4s`;
  assert.equal((await terminals.run(init)).code, 0);
  const masters = readFileSync(join(dir, "drumline.yaml"), "utf8");
  for (const who of ["ann", "eve", "shop"]) writeFileSync(join(dir, `${who}.yaml`), masters + tlsLines(who));
  const login = Object.entries(NATS_LOGIN).map(([name, value]) => `${name}: "${value}"\n`);
  appendFileSync(
    join(dir, "drumline.yaml"),
    `${tlsLines("host1")}natsCa: certs/nats-ca.crt\ncontrolSignatures: require\n${login.join("")}`,
  );
  const as = async (who: string, words: string): Promise<string> => {
    const { code, stdout, stderr } = await terminals.run(`${words} --config ${who}.yaml`);
    assert.equal(code, 0, `${who}: ${words}: ${stderr}`);
    return stdout;
  };

  const open = ports.map((port, i) => terminals.open(`master --data m${i} --ports ${port}`));
  const hosts: OpenCommand[] = [0, 1, 2, 3].map((i) => terminals.open(`nodehost --data h${i} --ports 0`));
  for (const command of [...open, ...hosts]) await command.ready(limit);
  await limit.until("4 hosts are up", async () => /hosts +4 up/.test(await as("eve", "status")), TYPED);

  assert.match(await as("eve", "status"), /signatures require: .*; none in the last minute/);

  const create = "shard create --app kv --voters 3 --count 2";
  const refused = await terminals.run(`${create} --config shop.yaml`);
  assert.match(refused.stderr, /DL_ERR_PERMISSION_DENIED: .*CreateShard needs role operate; shop has role data/);
  assert.equal(refused.code, 1);
  await as("ann", create);
  await limit.until("a write", async () => /ok/.test(await as("shop", "kv put 1 greeting hello")), TYPED);
  const curious = await terminals.run("kv get 1 greeting --config eve.yaml");
  assert.match(curious.stderr, /Calls needs role data; eve has role read/);
  writeFileSync(join(dir, "plain.yaml"), masters);
  const plain = await terminals.run("status --config plain.yaml");
  assert.match(plain.stderr, /DL_ERR_UNREACHABLE: .*it may require TLS/);

  const shards = async (): Promise<Shards["shards"]> => {
    return (JSON.parse(await as("eve", "shard list --json")) as Shards).shards;
  };
  const healthyWithout = (hostId: string) => async (): Promise<boolean> => {
    const all = await shards();
    const bad = all.filter((s) => s.state !== "healthy" || s.replicas.some((r) => !r.running || r.hostId === hostId));
    if (bad.length > 0 || all.length !== 2) throw new Error(bad.map((s) => `${s.state}: ${s.reason}`).join("; "));
    return true;
  };
  await limit.until("all shards healthy", healthyWithout(""), TYPED);
  const dead = (await shards())[0]?.replicas[0]?.hostId ?? "";
  const victim = hosts.find(({ output }) => output.includes(dead));
  assert.ok(dead !== "" && victim !== undefined);
  victim.signal("SIGKILL");
  await limit.until("all shards healthy without the host", healthyWithout(dead), TYPED);
  assert.equal(await as("shop", "kv get 1 greeting"), "hello\n");
  await as("ann", "scheduler pause --reason night");
  assert.match(await as("eve", "events"), /night \(by ann\)/);
  for (const { output } of [...open, ...hosts]) assert.ok(!output.includes(NATS_LOGIN.natsPassword));
});
