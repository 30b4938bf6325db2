/** Tests how commands that only ask masters read the configuration file. */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { readCredentialSettings } from "./access.js";
import { readConfigFileEntries } from "./config-file.js";
import { resolveMasterApiAddresses } from "./masters.js";
import { loadSettings, type SettingFlags } from "./settings.js";

const ignore = (): void => {};

test("a file yields its settings; a missing file and invalid YAML are named", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "drumline-config-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const write = (name: string, text: string): string => {
    const path = join(folder, name);
    writeFileSync(path, text);
    return path;
  };
  const good = write("good.yaml", "masters: [7400, b:7500]\ntlsCa: ca.pem\n");
  const keys = new Map([...readConfigFileEntries(good)].map(([key, { value }]) => [key, value]));
  assert.deepEqual(Object.fromEntries(keys), { masters: ["7400", "b:7500"], tlsCa: "ca.pem" });
  assert.deepEqual(resolveMasterApiAddresses(undefined, good, ignore), ["127.0.0.1:7401", "b:7501"]);
  assert.deepEqual(resolveMasterApiAddresses("c:1, d:2", good, ignore), ["c:1", "d:2"]);
  for (const text of ["", "# nothing\n", "null\n"]) assert.equal(readConfigFileEntries(write("x.yaml", text)).size, 0);
  const warnings: string[] = [];
  readCredentialSettings(write("typo.yaml", "tlsCheckNames: flase\n"), (text) => warnings.push(text));
  assert.match(warnings.join(), /^tlsCheckNames is "flase"/);
  const half = write("half.yaml", "tlsCert: c.pem\n");
  assert.throws(() => readCredentialSettings(half), { code: "DL_ERR_INVALID_CONFIG", message: /need tlsCa/ });
  const missing = join(folder, "missing.yaml");
  assert.throws(() => readConfigFileEntries(missing), { code: "DL_ERR_INVALID_CONFIG", message: /missing\.yaml/ });
  const broken = write("broken.yaml", "masters: [7400\n");
  assert.throws(() => readConfigFileEntries(broken), {
    code: "DL_ERR_INVALID_CONFIG",
    message: /broken\.yaml, line 2, column 1/,
  });
});

test("drumline.yml is found, and drumline.yaml takes precedence", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "drumline-config-"));
  const before = process.cwd();
  process.chdir(folder);
  t.after(() => {
    process.chdir(before);
    rmSync(folder, { recursive: true });
  });
  const region = () => readConfigFileEntries(undefined).get("region")?.value;
  assert.equal(region(), undefined);
  writeFileSync("drumline.yml", "region: short\n");
  assert.equal(region(), "short");
  writeFileSync("drumline.yaml", "region: long\n");
  assert.equal(region(), "long");
});

test("paths in a configuration are relative to the file, and only inputs fall back to the working directory", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "drumline-config-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const path = join(folder, "drumline.yaml");
  // package.json and LICENSE exist in the working directory of the tests.
  const inputs = "tlsCa: LICENSE\ntlsCert: package.json\ntlsKey: /etc/host.key\nnatsCa: missing.crt\n";
  writeFileSync(path, `${inputs}data: ./data\nwalDir: wal\nbackupDir: ./backups\nplanner: app.js\napps: kv, app.js\n`);
  for (const name of ["package.json", "app.js", "kv"]) writeFileSync(join(folder, name), "");
  const expected = {
    tlsCa: "LICENSE",
    tlsCert: join(folder, "package.json"),
    tlsKey: "/etc/host.key",
    natsCa: "missing.crt",
    data: join(folder, "data"),
    walDir: join(folder, "wal"),
    backupDir: join(folder, "backups"),
    planner: join(folder, "app.js"),
    apps: ["kv", join(folder, "app.js")],
  };
  const keys = new Map([...readConfigFileEntries(path)].map(([key, { value }]) => [key, value]));
  assert.deepEqual(Object.fromEntries(keys), expected);
  const { values } = loadSettings("nodehost", { ports: "0" }, path);
  assert.deepEqual([values.data, values.tlsCert, values.apps], [expected.data, expected.tlsCert, expected.apps]);
  writeFileSync(path, "data: ~/data\n");
  assert.throws(() => loadSettings("serve", {}, path), /~ is not replaced here/);
});

test("a process refuses to start if only the working directory has the data that the file names", (t) => {
  const [folder, cwd] = [mkdtempSync(join(tmpdir(), "drumline-config-")), process.cwd()];
  t.after(() => {
    process.chdir(cwd);
    rmSync(folder, { recursive: true });
  });
  const put = (directory: string, name: string, text = ""): void => {
    mkdirSync(join(folder, directory), { recursive: true });
    writeFileSync(join(folder, directory, name), text);
  };
  const dataOf = (flags: SettingFlags = {}) => loadSettings("serve", flags, "../etc/drumline.yaml").values.data;
  put("etc", "drumline.yaml", "data: data\nwalDir: wal\n");
  put("etc/data", ".gitkeep");
  put("home/data", "prices.csv");
  process.chdir(join(folder, "home"));
  assert.equal(dataOf(), "../etc/data", "unrelated files are no data");
  put("home/data", "host.json");
  assert.throws(dataOf, { code: "DL_ERR_INVALID_CONFIG", message: /etc\/data has no data and \S+home\/data has/ });
  assert.equal(dataOf({ data: "elsewhere" }), "elsewhere");
  put("etc/data", "serve.json");
  assert.equal(dataOf(), "../etc/data");
  put("home/wal", "segment");
  assert.throws(dataOf, /etc\/wal has no data and \S+home\/wal has/);
});

test("the command line reads the masters as the processes do, and refuses invalid ones", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "drumline-config-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const path = join(folder, "drumline.yaml");
  const asked = (text: string | Buffer, notes: string[] = []): readonly string[] => {
    writeFileSync(path, text);
    return resolveMasterApiAddresses(undefined, path, (note) => notes.push(note));
  };
  const three = ["db1:7401", "db2:7401", "127.0.0.1:7411"];
  assert.deepEqual(asked("masters: db1:7400,db2:7400,7410\n"), three);
  assert.deepEqual(asked("\uFEFFmasters: [ 'db1:7400 ', db2:7400, 7410 ]\r\n"), three);
  assert.deepEqual(asked(Buffer.from("\uFEFFmasters: db1:7400,db2:7400,7410\n", "utf16le")), three);
  assert.deepEqual(asked("masters: db1:7400\rdata: x\r"), ["db1:7401"], "line ends of an old Mac");
  for (const text of [
    "masters: nowhere\n",
    "masters: []\n",
    "Masters: [a:1]\n",
    "master: a:1\n",
    "masters: [a:99999]\n",
  ]) {
    assert.throws(() => asked(text), { code: "DL_ERR_INVALID_CONFIG", message: /masters/ });
  }
  const latin1 = Buffer.from("data: /var/lib/Z\u00fcrich\n", "latin1");
  assert.throws(() => asked(latin1), { code: "DL_ERR_INVALID_CONFIG", message: /drumline\.yaml is not UTF-8/ });
  const notes: string[] = [];
  assert.throws(() => asked("data: x\n"), { code: "DL_ERR_UNREACHABLE", message: /directory .*x does not exist/ });
  assert.deepEqual(asked("data: .\n", notes), ["127.0.0.1:7401"]);
  assert.match(notes.join(), /no masters in the configuration file: asking 127\.0\.0\.1:7401/);
  writeFileSync(join(folder, "serve.json"), '{"mode":"single"}');
  const stopped = { code: "DL_ERR_UNREACHABLE", message: /no deployment of one process runs/ };
  assert.throws(() => asked(`data: ${folder}\n`), stopped, "the default address may be another deployment's");
});

test("--label and --app-module extend the lists of the file; --labels and --apps replace them", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "drumline-config-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const path = join(folder, "drumline.yaml");
  writeFileSync(path, "data: d\nports: 0\nlabels: { zone: a, machine: m0 }\napps: [kv, orders.js]\n");
  const of = (flags: SettingFlags) => loadSettings("nodehost", flags, path);
  const added = of({ label: ["machine=m1", "disk=ssd"], appModule: ["votes.js", "orders.js"] });
  assert.deepEqual(added.values.labels, { zone: "a", machine: "m1", disk: "ssd" });
  assert.deepEqual(added.values.apps, ["kv", "orders.js", "kv-disk", "votes.js"]);
  assert.equal(added.origins["labels"], `--labels, ${path}`);
  assert.deepEqual(of({ label: ["machine=m1"] }).values.apps, ["kv", "orders.js"]);
  const replaced = of({ labels: "zone=b", label: ["disk=ssd"], apps: "kv", appModule: ["votes.js"] });
  assert.deepEqual(replaced.values.labels, { zone: "b", disk: "ssd" });
  assert.deepEqual(replaced.values.apps, ["kv", "votes.js"]);
  assert.equal(replaced.origins["labels"], "--labels");
  assert.throws(() => of({ label: ["disk=ssd", "disk=hdd"] }), { message: /disk occurs twice/ });
});
