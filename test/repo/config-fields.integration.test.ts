/**
 * Every configuration field of hosts and replicas must be documented with its default, and a refusal must name the
 * field, the value and the valid values. The list of fields comes from test/repo/api.txt, so that none is forgotten.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkNodeHostOptions } from "../../nodehost/api/options/check-options.js";
import { completeReplicaConfig } from "../../nodehost/engine/ports/config.js";
import { isOpError } from "../../shared/errors.js";
import { read } from "./scan.js";

interface Field {
  /** Values that must be refused. */
  readonly bad: readonly unknown[];
  /** Text that the comment or name must contain in addition to the default: the unit or the possible values. */
  readonly unit?: RegExp;
}

const flag: Field = { bad: ["yes", 1] };
const ticks: Field = { bad: [0, -1, 1.5, Number.NaN, "10"], unit: /ticks/i };
const entries: Field = { bad: [-1, 0.5, Number.NaN, "1", 2 ** 53], unit: /entries/i };
const compression: Field = { bad: ["gzip", 1], unit: /"none"/ };
const text: Field = { bad: [7, null, {}] };
const address: Field = { bad: ["", "host", "host:70000", 7, null], unit: /host:port/ };

const REPLICA: Readonly<Record<string, Field>> = {
  shardId: { bad: [-1, 0.5, Number.NaN, "1", 2 ** 53, undefined] },
  replicaId: { bad: [0, -1, 0.5, Number.NaN, "1", 2 ** 53, undefined] },
  electionTicks: ticks,
  heartbeatTicks: ticks,
  quiesceTicks: ticks,
  preVote: flag,
  checkQuorum: flag,
  strictReconfig: flag,
  quiesce: flag,
  disableAutoCompaction: flag,
  orderedConfigChange: flag,
  isNonVoting: flag,
  isWitness: flag,
  leaseRead: flag,
  managed: flag,
  assumeNew: flag,
  snapshotEntries: entries,
  compactionOverhead: entries,
  promotionMaxLagEntries: entries,
  maxInMemLogBytes: { bad: [-1, 0.5, Number.NaN, "1"], unit: /bytes/i },
  clockDriftRatio: { bad: [-0.1, 0.31, Number.NaN, "0.1"], unit: /0\.01 = 1 %/ },
  snapshotCompression: compression,
  entryCompression: compression,
  autoPromote: { bad: [{ maxLagEntries: -1 }, { rounds: 0 }, { timeoutMs: 0 }, { maxLagEntries: 1_001 }, 1, null] },
};

const rate: Field = { bad: [-1, 1, Number.NaN, Number.POSITIVE_INFINITY, "1"], unit: /bytes/i };
const intervalMs: Field = { bad: [0, -1, Number.NaN, "1"], unit: /Ms/ };

const HOST: Readonly<Record<string, Field>> = {
  raftAddress: { ...address, bad: [...address.bad, undefined] },
  listenAddress: address,
  apiAddress: address,
  apiListenAddress: address,
  dataDir: { bad: ["", 7, null, undefined] },
  walDir: { bad: ["", 7, null] },
  hostId: { bad: ["", "x", "NOT-A-UUID", 7], unit: /UUID/ },
  deploymentId: { bad: [0, -1, 1.5, Number.NaN, "1"], unit: /Integer/ },
  rttMs: { bad: [0, -1, Number.NaN, 60_001, "50"], unit: /Ms/ },
  labels: { bad: [7, null, { zone: 7 }, ["zone"]], unit: /label/i },
  reserved: { bad: [7, null, "", "pool", "pool=", "pool=a;zone=b", { pool: "big" }], unit: /label/ },
  mutualTls: {
    bad: [7, null, {}, { caFile: "a", certFile: "b", keyFile: "c", checkHostName: 1 }],
    unit: /Certificates/,
  },
  tokenFile: { bad: ["", 7, null], unit: /File/ },
  region: text,
  apps: { bad: [7, {}, [{}], [{ name: "a", kind: "other" }]], unit: /name/ },
  master: { bad: [7, null, "nats://h:1"] },
  limits: { bad: [7, null] },
  insecure: flag,
  notifyCommit: flag,
  dataCheckIntervalMs: { bad: [-1, 999, Number.POSITIVE_INFINITY, Number.NaN, "5000", null], unit: /milliseconds/ },
  sessionTimeoutMs: { bad: [-1, 999, 2 ** 32, Number.NaN, "5000", null], unit: /milliseconds/ },
  shardMetrics: flag,
  metrics: { bad: [7, null] },
  listeners: { bad: [7, null, { leaderUpdated: 7 }] },
  logger: { bad: [7, null] },
  onFatal: { bad: [7, null] },
  env: { bad: [7, null] },
  files: { bad: [7, null] },
  factories: { bad: [7, null, { logDb: 7 }] },
};

const LIMITS: Readonly<Record<string, Field>> = {
  snapshotSendBytesPerSecond: rate,
  snapshotReceiveBytesPerSecond: rate,
};

const MASTER: Readonly<Record<string, Field>> = {
  nats: { bad: [7, null, undefined, [7]], unit: /servers/i },
  client: { bad: [7, null] },
  reportIntervalMs: intervalMs,
  peerSilenceMs: intervalMs,
  controlSignatures: { bad: [7, null, "sometimes"] },
};

const NATS: Readonly<Record<string, Field>> = {
  natsUser: text,
  natsPassword: text,
  natsToken: text,
  natsCreds: text,
  natsNkey: text,
  natsCa: text,
  natsInboxPrefix: text,
  natsTlsFirst: flag,
};

const OPTIONS = { raftAddress: "127.0.0.1:0", dataDir: "/nowhere" };

/** The fields of an interface in test/repo/api.txt. */
function fieldsOf(name: string): string[] {
  const [, block = ""] = new RegExp(`\\ninterface ${name}\\n((?:  .*\\n)+)`).exec(read("test/repo/api.txt")) ?? [];
  return [...block.matchAll(/^ {2}(\w+)\??: /gm)].map(([, field = ""]) => field).sort();
}

/** The comment above a field in the source, and whether the field is optional. */
function sourceOf(
  file: string,
  owner: string,
  field: string,
): { readonly comment: string; readonly isOptional: boolean } {
  const [, body = ""] = new RegExp(`\\nexport interface ${owner} [^{]*\\{\\n([^]*?)\\n\\}`).exec(read(file)) ?? [];
  const found = new RegExp(`((?:/\\*\\*(?:(?!\\*/)[^])*\\*/\\s*)?)readonly ${field}(\\??):`).exec(body);
  assert.ok(found !== null, `${owner}.${field} in ${file}`);
  return { comment: found[1] ?? "", isOptional: found[2] === "?" };
}

interface Table {
  readonly owner: string;
  readonly file: string;
  readonly fields: Readonly<Record<string, Field>>;
  /** The fields of a base interface, which has its own table. */
  readonly inherited?: Readonly<Record<string, Field>>;
  /** Validates a configuration in which this field has this value. */
  readonly check: (field: string, value: unknown) => void;
}

const TABLES: readonly Table[] = [
  {
    owner: "ReplicaConfig",
    file: "shared/types/replica-config.ts",
    fields: REPLICA,
    check: (field, value) => completeReplicaConfig(Object.assign({ shardId: 1, replicaId: 1 }, { [field]: value })),
  },
  {
    owner: "NodeHostOptions",
    file: "nodehost/api/options/options.ts",
    fields: HOST,
    check: (field, value) => checkNodeHostOptions(Object.assign({ ...OPTIONS }, { [field]: value })),
  },
  {
    owner: "HostLimits",
    file: "nodehost/api/options/options.ts",
    fields: LIMITS,
    check: (field, value) => checkNodeHostOptions(Object.assign({ ...OPTIONS }, { limits: { [field]: value } })),
  },
  {
    owner: "MasterLink",
    file: "nodehost/api/options/options.ts",
    fields: MASTER,
    inherited: NATS,
    check: checkMaster,
  },
  { owner: "NatsAccess", file: "shared/bus/nats-access.ts", fields: NATS, check: checkMaster },
];

function checkMaster(field: string, value: unknown): void {
  checkNodeHostOptions(Object.assign({ ...OPTIONS }, { master: { nats: "nats://127.0.0.1:1", [field]: value } }));
}

for (const { owner, file, fields, inherited, check } of TABLES) {
  test(`${owner}: every field is in the table`, () => {
    assert.deepEqual(Object.keys({ ...fields, ...inherited }).sort(), fieldsOf(owner));
  });

  test(`${owner}: every optional field states its default, and every quantity its unit`, () => {
    for (const [field, { unit }] of Object.entries(fields)) {
      const { comment, isOptional } = sourceOf(file, owner, field);
      if (isOptional) assert.match(comment, /[Dd]efault/, `${owner}.${field}`);
      if (unit !== undefined) assert.match(`${comment} ${field}`, unit, `${owner}.${field}`);
    }
  });

  test(`${owner}: invalid values are refused with field, value and valid values`, () => {
    for (const [field, { bad }] of Object.entries(fields)) {
      for (const value of bad) refused({ owner, field, value }, () => check(field, value));
    }
  });
}

function refused(
  what: { readonly owner: string; readonly field: string; readonly value: unknown },
  run: () => void,
): void {
  const name = `${what.owner}.${what.field} = ${JSON.stringify(what.value)}`;
  assert.throws(
    run,
    (error) => {
      assert.ok(isOpError(error), `${name}: ${String(error)}`);
      assert.match(error.code, /^DL_ERR_INVALID_(CONFIG|ADDRESS)$/, name);
      assert.match(error.message, /expected/, `${name}: ${error.message}`);
      const part = typeof what.value === "object" && what.value !== null ? Object.keys(what.value)[0] : undefined;
      const named = error.message.includes(what.field) || (part !== undefined && error.message.includes(part));
      assert.ok(named, `${name}: ${error.message}`);
      return true;
    },
    name,
  );
}

test("a field set to undefined counts as absent", () => {
  const out: object = { labels: undefined, walDir: undefined, onFatal: undefined };
  checkNodeHostOptions(Object.assign({ ...OPTIONS }, out));
  const left: object = { preVote: undefined };
  const full = completeReplicaConfig(Object.assign({ shardId: 1, replicaId: 1 }, left));
  assert.equal(full.preVote, true);
});
