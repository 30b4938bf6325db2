/** Configuration: precedence of the sources, errors for invalid values, and `config print`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../test/kit/fast-check.js";
import { OpError } from "../errors.js";
import { exactDurationText, parseDuration } from "../text/duration.js";
import { newDeploymentId } from "../types/ids.js";
import { advertisedAddressesOf, describeConfig, listenAddressesOf } from "./describe.js";
import { initFileText } from "./init-file.js";
import { type ConfigSources, loadConfig } from "./load.js";
import { settingsOf } from "./schema.js";
import {
  DOWN_AFTER_MAX_MS,
  DOWN_AFTER_MIN_MS,
  deriveControlPlaneTiming,
  findControlPlaneTimingProblems,
} from "./timing.js";

const NEEDED = { data: "d", ports: 7500 };

function sources(parts: Partial<ConfigSources> & { readonly yaml?: string } = {}): ConfigSources {
  const file = parts.yaml === undefined ? undefined : { path: "x.yaml", text: parts.yaml };
  return { flags: { ...NEEDED, ...parts.flags }, env: parts.env ?? {}, file };
}

function refusal(parts: Parameters<typeof sources>[0], kind: "master" | "nodehost" = "nodehost"): string {
  try {
    loadConfig(kind, sources(parts));
  } catch (error) {
    assert.ok(error instanceof OpError);
    assert.equal(error.code, "DL_ERR_INVALID_CONFIG");
    return error.message;
  }
  return assert.fail("it was accepted");
}

test("flags take precedence over environment, environment over file, file over defaults", () => {
  const yaml = "rttMs: 11\nelectionTicks: 12\nregion: from-file\n";
  const env = { DRUMLINE_RTT_MS: "21", DRUMLINE_ELECTION_TICKS: "22" };
  const { values, origins } = loadConfig("nodehost", sources({ yaml, env, flags: { rttMs: "31" } }));
  assert.deepEqual(
    [values.rttMs, values.electionTicks, values.region, values.heartbeatTicks],
    [31, 22, "from-file", 1],
  );
  assert.equal(origins.rttMs, "--rtt-ms");
  assert.equal(origins.electionTicks, "DRUMLINE_ELECTION_TICKS");
  assert.equal(origins.region, "x.yaml");
  assert.equal(origins.heartbeatTicks, "default");
});

test("lists, labels and durations are parsed from strings", () => {
  const flags = {
    masters: "7400,db2:7410",
    labels: "zone=a,machine=m=1",
    downAfter: "5s",
    apps: "kv,./x.js",
  };
  const { values } = loadConfig("nodehost", sources({ flags }));
  assert.deepEqual(values.masters, ["127.0.0.1:7400", "db2:7410"]);
  assert.deepEqual(values.labels, { zone: "a", machine: "m=1" });
  assert.equal(values.downAfter, 5000);
  assert.deepEqual(values.apps, ["kv", "./x.js"]);
});

test("lists and maps are read from YAML", () => {
  const yaml = "masters: [7400, 'a:1']\nnats:\n  - nats://a:4222\n  - tls://b:4222\nlabels: {zone: a}\n";
  const { values } = loadConfig("nodehost", sources({ yaml }));
  assert.deepEqual(values.masters, ["127.0.0.1:7400", "a:1"]);
  assert.deepEqual(values.nats, ["nats://a:4222", "tls://b:4222"]);
  assert.deepEqual(values.labels, { zone: "a" });
});

test("settings that are not given have their defaults", () => {
  const { values } = loadConfig("nodehost", sources());
  assert.equal(values.downAfter, 300_000);
  assert.equal(values.shutdownTimeout, 15_000);
  assert.deepEqual(values.nats, ["nats://127.0.0.1:4222"]);
  assert.deepEqual([values.apps, values.labels, values.deploymentId], [["kv", "kv-disk"], {}, undefined]);
});

test("unknown keys are refused in files and in the environment", () => {
  assert.match(refusal({ yaml: "wal-dir: x\n" }), /wal-dir in x\.yaml, line 1 is not a setting, did you mean walDir\?/);
  assert.match(refusal({ yaml: "colour: red\n" }), /colour in x\.yaml, line 1 is not a setting$/);
  assert.match(refusal({ env: { DRUMLINE_WALDIR: "x" } }), /DRUMLINE_WALDIR is not a setting/);
});

test("variables set by Kubernetes and the CLI are not taken for settings", () => {
  const env = {
    DRUMLINE_MASTER: "127.0.0.1:7401",
    DRUMLINE_SERVICE_HOST: "10.0.0.1",
    DRUMLINE_SERVICE_PORT_API: "7501",
    DRUMLINE_MASTER_PORT: "tcp://10.0.0.1:7401",
    DRUMLINE_PORT_7500_TCP_ADDR: "10.0.0.1",
    DRUMLINE_OBJECTS_PORT: "tcp://10.0.0.1:443",
    PATH: "/bin",
  };
  const { values } = loadConfig("nodehost", sources({ env, yaml: "objectsPort: 8080\n" }));
  assert.deepEqual([values.rttMs, values.objectsPort], [50, 8080]);
  assert.match(refusal({ env: { DRUMLINE_OBJECTS_PORT: "http://host:8080" } }), /objectsPort is/);
});

test("a character or fence that was pasted into the file is named as the cause", () => {
  const yaml = "rttMs: 20 # ms\nmasters:\n  - a:7400\nlabels:\n  zone: a\n";
  const spaces = [...yaml.matchAll(/ (?!ms)/g)].map(({ index }) => index);
  const characters = { "\u00A0": "no-break space .U.00A0", "\u3000": "U.3000", "\u200B": "invisible character U.200B" };
  for (const [character, name] of Object.entries(characters)) {
    for (const at of spaces) {
      const line = yaml.slice(0, at).split("\n").length;
      const pasted = yaml.slice(0, at) + character + yaml.slice(at + 1);
      assert.match(refusal({ yaml: pasted }), new RegExp(`x.yaml, line ${line}, column \\d+: [^;]*${name}`), pasted);
    }
  }
  assert.match(refusal({ yaml: `\`\`\`yaml\n${yaml}\`\`\`\n` }), /line 1, column 1: .*Markdown code fence/);
  assert.match(refusal({ yaml: `${yaml}~~~\n` }), /line 6, column 1: .*Markdown code fence/);
  assert.match(refusal({ yaml: yaml.replace("- ", "– ") }), /line 3, column 3: .*U\+2013/);
  assert.doesNotMatch(refusal({ yaml: 'rttMs: x # a\u00A0b\nregion: "a\u00A0b"\n' }), /no-break/);
  assert.equal(
    loadConfig("nodehost", sources({ yaml: "data: a\u00A0b\n", flags: { data: undefined } })).values.data,
    "a\u00A0b",
  );
});

test("a file may have settings of the other kind of process", () => {
  const yaml = "deploymentId: 7\nlabels: {zone: a}\n";
  assert.equal(loadConfig("master", sources({ yaml })).values.deploymentId, 7);
});

test("a refused value is named with its source and the valid values", () => {
  const message = refusal({ env: { DRUMLINE_DOWN_AFTER: "5x" }, flags: { rttMs: "fast" } });
  assert.match(message, /downAfter is "5x" \(from DRUMLINE_DOWN_AFTER\), expected a duration from 2s to 1d/);
  assert.match(message, /rttMs is "fast" \(from --rtt-ms\), expected an integer from 1 to 60000/);
});

test("invalid values are rejected", () => {
  const cases: [Record<string, unknown>, RegExp][] = [
    [{ downAfter: "1s" }, /downAfter is "1s"/],
    [{ downAfter: 5000 }, /downAfter is 5000/],
    [{ masters: "nowhere" }, /masters is "nowhere" \(from --masters\), expected host:port/],
    [{ masters: "a:1,a:1" }, /masters lists an address twice/],
    [{ masters: "a:70000" }, /expected host:port/],
    [{ nats: "http://x" }, /expected nats:\/\/host:port/],
    [{ hostId: "host1" }, /expected a UUID/],
    [{ labels: "zone" }, /labels is "zone" .* expected key=value pairs/],
    [{ labels: "__proto__=x,zo ne=b" }, /expected key=value pairs/],
    [{ reserved: "pool" }, /reserved is "pool" .* expected one label such as pool=big/],
    [{ reserved: "pool=big,zone=a" }, /expected one label/],
    [{ reserved: "pool=$POOL" }, /\$POOL is not replaced/],
    [{ electionTicks: 3, heartbeatTicks: 2 }, /electionTicks must be at least twice heartbeatTicks/],
    [{ tlsCert: "a" }, /tlsCert, tlsKey and tlsCa must be used together/],
    [{ tokenFile: "a" }, /tokenFile needs tlsCert, tlsKey and tlsCa/],
    [{ tlsCheckNames: "perhaps" }, /tlsCheckNames is "perhaps" .* expected true or false/],
    [{ natsUser: "a" }, /natsUser and natsPassword must be used together/],
    [{ natsToken: "a", natsCreds: "b" }, /are mutually exclusive/],
    [{ ports: undefined }, /ports is missing/],
    [{ ports: 65_534 }, /ports is 65534/],
    [{ data: undefined }, /data is missing, expected a directory/],
    [{ logLevel: "loud" }, /expected debug, info, warn or error/],
    [{ deploymentId: 2 ** 53 }, /deploymentId/],
  ];
  for (const [flags, expected] of cases) assert.match(refusal({ flags }), expected);
});

test("instances is auto or a number, and cannot be combined with settings for a single host", () => {
  const of = (flags: object) => loadConfig("nodehost", sources({ flags: { ...flags } })).values.instances;
  assert.deepEqual([of({}), of({ instances: "4" }), of({ instances: "Auto" })], [1, 4, "auto"]);
  assert.equal(of({ instances: "2", httpAddress: "127.0.0.1:7502" }), 2, "it only says where to listen");
  const cases: [Record<string, unknown>, RegExp][] = [
    [{ instances: "0" }, /instances is "0" .* expected auto or an integer from 1 to 256/],
    [{ instances: 2, raftAddress: "db1:7500" }, /raftAddress names one host.*: give host and ports instead/],
    [{ instances: "auto", apiAddress: "db1:7501" }, /apiAddress names one host, but instances is auto/],
    [{ instances: 2, httpAddress: "db1:80" }, /httpAddress .*: leave it out, or give it the port 7502/],
    [{ instances: 2, hostId: "1b9d6bcd-bbfd-4b2d-9b5d-ab8dfbbd4bed" }, /hostId .*: leave it out/],
  ];
  for (const [flags, expected] of cases) assert.match(refusal({ flags }), expected);
});

test("a master needs a deployment id", () => {
  assert.match(refusal({}, "master"), /deploymentId is missing, expected an integer/);
});

test("files that are not YAML maps are refused", () => {
  assert.match(refusal({ yaml: "a: [1" }), /x\.yaml, line 1, column 6: a bracket is not closed/);
  assert.match(refusal({ yaml: "- 1\n" }), /x\.yaml, line 1, column 1: expected "key: value" lines/);
  assert.equal(loadConfig("nodehost", sources({ yaml: "# nothing\n" })).values.rttMs, 50);
});

test("durations are shown in the form in which they are parsed", () => {
  const flags = { deploymentId: 5, balanceWindow: "0 3 * * *", balanceWindowLength: "90m" };
  const rows = describeConfig(loadConfig("master", sources({ flags })));
  const shown = ["balanceWindowLength", "shutdownTimeout"].map((key) => rows.find((row) => row.key === key)?.value);
  assert.deepEqual(shown, ["90m", "15s"]);
});

test("secrets and passwords in addresses are never shown", () => {
  const flags = { natsUser: "u", natsPassword: "hunter2", nats: "nats://me:hunter2@a:1" };
  const loaded = loadConfig("nodehost", sources({ flags, yaml: "downAfter: 90s\n" }));
  const rows = describeConfig(loaded);
  assert.doesNotMatch(JSON.stringify(rows), /hunter2/);
  const row = (key: string) => rows.find((found) => found.key === key);
  assert.deepEqual(row("natsPassword"), { key: "natsPassword", value: "***", origin: "--nats-password" });
  assert.deepEqual(row("nats"), { key: "nats", value: '["nats://***@a:1"]', origin: "--nats" });
  assert.deepEqual(row("downAfter"), { key: "downAfter", value: "90s", origin: "x.yaml" });
  assert.equal(rows.length, settingsOf("nodehost").length);
  assert.doesNotMatch(refusal({ flags: { natsPassword: ["hunter2"], natsUser: "u" } }), /hunter2/);
});

test("listenHost binds API and HTTP, unless they have an address of their own", () => {
  const of = (flags: Record<string, unknown>) => {
    const { apiAddress, httpAddress } = listenAddressesOf(loadConfig("nodehost", sources({ flags })).values);
    return [apiAddress, httpAddress];
  };
  assert.deepEqual(of({ host: "db1" }), ["db1:7501", "db1:7502"]);
  assert.deepEqual(of({ host: "db1", listenHost: "0.0.0.0" }), ["0.0.0.0:7501", "0.0.0.0:7502"]);
  const own = { host: "db1", listenHost: "0.0.0.0", httpAddress: "127.0.0.1:9" };
  assert.deepEqual(of(own), ["0.0.0.0:7501", "127.0.0.1:9"]);
});

test("addresses come from host and ports unless given", () => {
  const of = (flags: Record<string, unknown>) =>
    advertisedAddressesOf(loadConfig("nodehost", sources({ flags })).values);
  assert.deepEqual(of({}), {
    raftAddress: "127.0.0.1:7500",
    apiAddress: "127.0.0.1:7501",
    httpAddress: "127.0.0.1:7502",
  });
  assert.deepEqual(of({ host: "db1", apiAddress: "db1:9" }).apiAddress, "db1:9");
  assert.equal(of({ ports: 0 }).httpAddress, "127.0.0.1:0");
  assert.deepEqual(of({ ports: undefined, raftAddress: "a:1" }), {
    raftAddress: "a:1",
    apiAddress: undefined,
    httpAddress: undefined,
  });
});

test("masters and hosts read the file that init writes", () => {
  const init = { deploymentId: 2 ** 53 - 1, masters: ["127.0.0.1:7400"], nats: ["nats://127.0.0.1:4222"] };
  for (const kind of ["master", "nodehost"] as const) {
    const { values } = loadConfig(kind, sources({ yaml: initFileText(init) }));
    assert.deepEqual({ deploymentId: values.deploymentId, masters: values.masters, nats: values.nats }, init);
  }
});

test("deployment ids are safe integers from 1", () => {
  assert.equal(newDeploymentId({ hex: () => "ffffffffffffff" }), 2 ** 52 - 1);
  assert.equal(newDeploymentId({ hex: () => "00000000000000" }), 1);
});

test("any duration survives formatting and parsing", async () => {
  await fc.assert(fc.property(fc.nat(10 ** 9), (ms) => assert.equal(parseDuration(exactDurationText(ms)), ms)));
  assert.deepEqual([parseDuration("1.5s"), parseDuration("5"), parseDuration("5 x")], [1500, undefined, undefined]);
  for (const [text, ms] of Object.entries({
    "5 s": 5e3,
    "10S": 1e4,
    "1m30s": 9e4,
    "5min": 3e5,
    " 2 hours 5 min ": 75e5,
  }))
    assert.equal(parseDuration(text), ms, text);
});

test("derived times at 5 seconds and at 5 minutes", () => {
  const { downMs: _five, ...five } = deriveControlPlaneTiming(5_000);
  assert.deepEqual(five, {
    reportIntervalMs: 500,
    suspectMs: 1_500,
    disconnectedMs: 3_000,
    peerEvidenceMs: 3_000,
    warmUpMs: 3_000,
    zombieHoldMs: 5_000,
  });
  const { downMs: _minutes, ...minutes } = deriveControlPlaneTiming(300_000);
  assert.deepEqual(minutes, {
    reportIntervalMs: 3_000,
    suspectMs: 10_000,
    disconnectedMs: 30_000,
    peerEvidenceMs: 60_000,
    warmUpMs: 30_000,
    zombieHoldMs: 60_000,
  });
});

test("derived times are consistent at every allowed setting", async () => {
  const downAfterMs = fc.integer({ min: DOWN_AFTER_MIN_MS, max: DOWN_AFTER_MAX_MS });
  await fc.assert(
    fc.property(downAfterMs, (ms) =>
      assert.deepEqual(findControlPlaneTimingProblems(deriveControlPlaneTiming(ms)), []),
    ),
  );
});

test("inconsistent times are refused", () => {
  const good = deriveControlPlaneTiming(5_000);
  const broken = [{ suspectMs: 1_400 }, { disconnectedMs: 1_500 }, { downMs: 3_000 }, { warmUpMs: 2_999 }];
  for (const change of broken)
    assert.ok(findControlPlaneTimingProblems({ ...good, ...change }).length > 0, JSON.stringify(change));
});

test("values as people type them mean the same as the canonical form", () => {
  const read = (yaml: string) => loadConfig("nodehost", sources({ yaml })).values;
  const typed = read(
    "downAfter: 1m 30s\nlogLevel: INFO\ntlsCheckNames: no\nnats: [' NATS://a:4222/ ', 'b:4222']\nrttMs: 50.0\n" +
      "masters: 'a:1, b:2,'\nlabels: [zone=a, machine=007]\nhostId: 1B9D6BCD-BBFD-4B2D-9B5D-AB8DFBBD4BED\n",
  );
  const { downAfter, logLevel, tlsCheckNames, nats, rttMs, masters, labels, hostId } = typed;
  assert.deepEqual([downAfter, logLevel, tlsCheckNames, rttMs], [90_000, "info", false, 50]);
  assert.deepEqual(
    [nats, masters],
    [
      ["nats://a:4222", "nats://b:4222"],
      ["a:1", "b:2"],
    ],
  );
  assert.deepEqual([labels, hostId], [{ zone: "a", machine: "007" }, "1b9d6bcd-bbfd-4b2d-9b5d-ab8dfbbd4bed"]);
  assert.deepEqual(read("labels: {zone: 1.10, rack: true}\n").labels, { zone: "1.10", rack: "true" });
  const digits = read("natsUser: 1\nnatsPassword: 0012345678\nregion: 7\n");
  assert.deepEqual([digits.natsUser, digits.natsPassword, digits.region], ["1", "0012345678", "7"]);
  assert.equal(advertisedAddressesOf(read("host: '::1'\n")).apiAddress, "[::1]:7501");
  const env = { DRUMLINE_DATA: "/data\r", DRUMLINE_REGION: "north\n" };
  const { data, region } = loadConfig("nodehost", sources({ env, flags: { data: undefined } })).values;
  assert.deepEqual([data, region], ["/data", "north"]);
});

test("a string that is probably a mistake is rejected, and the error names the cause", () => {
  const cases: [Record<string, unknown>, RegExp][] = [
    [{ data: '"/data"' }, /data is .* its quotes are taken as part of it: remove them/],
    [{ data: "~/drumline" }, /~ is not replaced here: give the whole path/],
    [{ data: "--label=zone=b" }, /that is the next option: the value is missing/],
    [{ data: "/data " }, /it begins or ends with whitespace/],
    [{ region: "a\u200bb" }, /invisible character U\+200B/],
    [{ labels: "zone=“a”" }, /labels is .* of zone: its quotes/],
    [{ labels: "zone=a;machine=m1" }, /separated by commas/],
    [{ labels: "zone=a,zone=b" }, /zone occurs twice/],
    [{ host: "db1:7500" }, /host is "db1:7500" .* expected a host name or address, without port/],
    [{ host: "http://db1" }, /without port/],
    [{ raftAddress: "db1\u200b:7500" }, /expected host:port/],
    [{ downAfter: "500ms" }, /such as 5s or 5m/],
    [{ deploymentId: "1.36204E+15" }, /deploymentId is "1\.36204E\+15"/],
  ];
  for (const [flags, expected] of cases) assert.match(refusal({ flags }), expected);
  assert.match(refusal({ flags: { backupSchedule: "nightly" } }, "master"), /such as 0 3 \* \* \*/);
  assert.match(refusal({ yaml: "region: x\n\nrttMs: fast\n" }), /rttMs is "fast" \(from x\.yaml, line 3\)/);
});

test("a misspelled setting is named with the right one, in files and in variables", () => {
  const meant = { label: "labels", downAftr: "downAfter", dataDir: "data", natsUrl: "nats", Masters: "masters" };
  for (const [key, known] of Object.entries(meant)) {
    assert.match(refusal({ yaml: `${key}: x\n` }), new RegExp(`did you mean ${known}\\?`));
  }
  assert.match(refusal({ env: { DRUMLINE_LABEL: "a=b" } }), /did you mean DRUMLINE_LABELS\?/);
  assert.match(
    refusal({ env: { DRUMLINE_PORT: "7600" } }),
    /DRUMLINE_PORT is not a setting, did you mean DRUMLINE_PORTS/,
  );
});

test("security settings are never empty", () => {
  for (const key of ["tlsCa", "tokenFile", "natsPassword"]) {
    for (const empty of ["", " ~", " null", ' ""']) {
      assert.match(refusal({ yaml: `${key}:${empty}\n` }), new RegExp(`${key} in x\\.yaml, line 1 has no value`));
    }
  }
  assert.equal(loadConfig("nodehost", sources({ yaml: "region:\nwalDir: ~\n" })).values.region, undefined);
});

test("no message shows a password", () => {
  const lines = [
    "natsPassword: @hunter2",
    "natsPassword: %hunter2",
    "natsPassword: `hunter2",
    "natsPassword: *hunter2",
    "natsPassword: !hunter2 x",
    "natsPassword: hunter2: x",
    'natsPassword: "hunter2',
    "natsPassword: hunter2\n  rttMs: 1",
    "natsPassword: |hunter2",
    "natsPassword: [hunter2]",
    "nats: nats://u:hunter2/@host:4222",
    "nats: nats://u:hun,hunter2@host:4222",
    "nats: http://u:hunter2@host:4222",
    "nats: u:hunter2@host:99999",
  ];
  for (const yaml of lines) assert.doesNotMatch(refusal({ yaml: `${yaml}\n` }), /hunter2/, yaml);
  const loaded = loadConfig("nodehost", sources({ yaml: "nats: nats://u:hunter2@secret@host/\n" }));
  assert.doesNotMatch(JSON.stringify(describeConfig(loaded)), /hunter2|secret/);
});

test("a secret in a flag causes a warning that names its variable, and one in a variable causes none", () => {
  const warnings = (parts: Parameters<typeof sources>[0]): string =>
    loadConfig("nodehost", sources(parts)).warnings.join();
  assert.match(
    warnings({ flags: { natsUser: "u", natsPassword: "hidden" } }),
    /process list.* DRUMLINE_NATS_PASSWORD /,
  );
  assert.match(warnings({ flags: { natsToken: "hidden" } }), /process list.* DRUMLINE_NATS_TOKEN /);
  assert.match(warnings({ flags: { nats: "nats://u:hidden@a" } }), /^(?!.*hidden).*process list.* DRUMLINE_NATS /);
  assert.equal(warnings({ flags: { nats: "nats://a" }, env: { DRUMLINE_NATS_TOKEN: "hidden" } }), "");
});
