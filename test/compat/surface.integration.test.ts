/**
 * Programs written for a released version must keep working: the product still offers everything in the records beside
 * this file. record.mjs creates the records.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { ROOT } from "../repo/scan.js";
import { compareSurfaces, type Surface } from "./compare.js";
import { PREVIOUS } from "./old-build.js";
import { releases } from "./pack.js";

const FOLDER = join(ROOT, "test/compat");
const RELEASES = releases();

const LOCAL_HELLO =
  'LocalHello: is Omit<HelloWithBuild, "raftAddress" | "wireVersionMin" | "wireVersionMax"> & Partial<Pick<Hello, ' +
  '"wireVersionMin" | "wireVersionMax">>, was Omit<Hello, "raftAddress" | "wireVersionMin" | "wireVersionMax"> & ' +
  'Partial<Pick<Hello, "wireVersionMin" | "wireVersionMax">>';

const ROLES = '{ readonly [K in keyof Service]: "read" | "data" | "operate" | "admin"';
const SNAPSHOT_NEEDS = "sendSnapshot(header): is SnapshotHeader, was SnapshotHeader & SnapshotNeeds";
const ANY_PEER_READS = "the type had one more optional property, which hosts alone set: every peer reads all snapshots";
const OWN_LINK = "only if the program itself left it out, which no release allowed";

/**
 * Accepted differences with their reason: they correct a wrong result or close a security hole, and break no program.
 */
const ACCEPTED: Readonly<Record<string, string>> = {
  'field drumline.v1.ProposeReply.value is "int64 = 1", was "uint64 = 1"':
    "what a 0.1 host can answer has the same bytes in both; a negative result was an error",
  "Guard.serves is required": "hosts and masters make guards, programs only name the type",
  [LOCAL_HELLO]: "one more property, which may be left out",
  "HostClient.read(options): ClientCallOptions & { readonly stale?: boolean | undefined; } is removed":
    "one more property, which may be left out",
  "ObjectRecord.state may be absent": "only in a record with the rows of a collection, which no release could have",
  [`RoleTable: is ${ROLES} | "web"; }, was ${ROLES}; }`]: "one more role, in a table that is only passed in",
  "MasterLink.nats may be absent": OWN_LINK,
  "MasterLink.nats: may also be undefined": OWN_LINK,
  [`Transport.${SNAPSHOT_NEEDS}`]: ANY_PEER_READS,
  [`SimTransport.${SNAPSHOT_NEEDS}`]: ANY_PEER_READS,
  [`TestedTransport.${SNAPSHOT_NEEDS}`]: ANY_PEER_READS,
};

/** These functions take any host with the few methods that they call, so every NodeHost still fits. */
const ASKS_FOR_LESS = /^(objectCalls|serveObjects)\(host\)\.\S+ is removed$/;

/**
 * A definition has more type parameters, with defaults, and more parts that may be left out. A handle lacks only the
 * commands in its new part `internal`. shared/objects/own-types.test.ts compiles definitions in the older styles.
 */
const MORE_PARTS =
  /^((CallArguments|isObjectDefinition): is .*unknown, unknown, string>|ObjectHandle: is Remote<Definition, PublicCommands<|defineObject\(definition\): Hooks<State> & .* is removed$)/;

/**
 * Options of `find` and `follow` have a type parameter whose default is the type of 0.3, and index functions may also
 * return a Date. The comparison does not resolve type parameters; typed-options.long.test.ts compiles the old uses.
 */
const WIDER_BY_PARAMETER = [
  /^(FindOptions\.(after\.value|equals|from|prefix|to)|FollowOptions\.after): .* is removed$/,
  /^TestObjects\.(find|follow)\(\{ caller, \.\.\.options \}\): F\w+Options.* is removed$/,
  /^IndexValueOf: is .* \? Counted<Exclude</,
  /^(ObjectDefinition\.indexes|defineObject\(definition\)): .* => Index(Value|Input) \| undefined>/,
];

/** One more property, which may be left out. shared/web/react/index.integration.test.ts compiles a result with a plain Error. */
const MORE_OPTIONAL = [
  /^\w+\.exists\(options\): ClientCallOptions is removed$/,
  /^(Watch|Follow)Result\.error: (Error is removed|may also be Error & \{ readonly code\?: [^;]*; \})$/,
];

/** `migrate` may also be an object with steps. shared/objects/migration.test.ts compiles the functions of 0.4. */
const MIGRATE_STEPS = [
  /^collection\(options\)\.migrate: one of property and method became the other$/,
  /^defineObject\(definition\): Omit<Hooks<.*\{ migrate\?\(state: any, from: number, .* is removed$/,
];

/** A sentence stands where `never` stood. It accepts no promise either, which test/repo/comment-examples.long.test.ts shows. */
const ASYNC_REASON = /^(Answering|Synchronous): is .*"a command or query must not be async: .*, was .*\? never : /;

/** The result has more members, so a variable that is reassigned needs the annotation `OpenDeployment`. */
const OPEN_HAS_FEED = "open: is OpenDeployment & FeedClient, was OpenDeployment";

const BEFORE_03 = ["7bd38e7", "d0943532"];
const BEFORE_04 = [...BEFORE_03, "ef507d80"];
const BEFORE_05 = [...BEFORE_04, "fceb3eff"];
const BEFORE_06 = [...BEFORE_05, "5b8cd093"];
const BEFORE_07 = [...BEFORE_06, "75b19900"];

/** A difference is accepted only against the records from before it. Against later ones it would hide a new break. */
function isAccepted(line: string, release: string): boolean {
  const matches = (...patterns: RegExp[]): boolean => patterns.some((pattern) => pattern.test(line));
  if (line === OPEN_HAS_FEED) return true;
  if (BEFORE_06.includes(release) && matches(ASYNC_REASON)) return true;
  if (BEFORE_05.includes(release) && matches(...MORE_OPTIONAL, ...MIGRATE_STEPS)) return true;
  if (BEFORE_04.includes(release) && matches(...WIDER_BY_PARAMETER)) return true;
  return BEFORE_03.includes(release) && (Object.hasOwn(ACCEPTED, line) || matches(ASKS_FOR_LESS, MORE_PARTS));
}

/** The waivers above cover only changes that were released up to 0.7. No later change can be waived: fix the type. */
function breaksSince(release: string, now: Surface): string[] {
  if (!BEFORE_07.includes(release)) return compareSurfaces(recorded(release), now, { protectMocks: true });
  return compareSurfaces(recorded(release), now).filter((line) => !isAccepted(line, release));
}

function recorded(release: string): Surface {
  return JSON.parse(readFileSync(join(FOLDER, release, "surface.json"), "utf8"));
}

test("everything that a released version offered still exists", async () => {
  const options = { cwd: ROOT, maxBuffer: 2 ** 26 };
  const { stdout } = await promisify(execFile)(process.execPath, ["test/compat/record.mjs", "."], options);
  const now: Surface = JSON.parse(stdout);
  assert.ok(RELEASES.length > 0);
  for (const release of RELEASES) assert.deepEqual(breaksSince(release, now), [], `since ${release}`);
});

test("a change to the parameter of defineObject is a break, also in a type that the parameter names", () => {
  const old = recorded(PREVIOUS);
  for (const [from, to] of [
    [/^(function defineObject.*readonly collections)\?/, "$1"],
    [/^(function defineObject.*readonly) internal\?/, "$1 hidden?"],
    [/^type Synchronous = .*/, "type Synchronous = never"],
    [/^type Migration = .*/, "type Migration = never"],
  ] as const) {
    const api = old.api.map((line) => line.replace(from, to));
    assert.notDeepEqual(breaksSince(PREVIOUS, { ...old, api }), [], `${from}`);
  }
});

test("a new member must not break a mock, or the reassignment of a result", () => {
  const old = recorded(PREVIOUS);
  const breaksAfter = (from: RegExp, to: string): string[] => {
    const api = old.api.map((line) => line.replace(from, to));
    assert.notDeepEqual(api, old.api, `${from}`);
    return breaksSince(PREVIOUS, { ...old, api });
  };
  for (const name of ["ObjectClient", "FeedClient", "OpenDeployment", "ImportCounts", "ManagedHost"]) {
    const head = new RegExp(`^interface ${name}$`);
    assert.deepEqual(breaksAfter(head, "$&\n  extra: number"), [`${name}.extra is required`]);
    assert.deepEqual(breaksAfter(head, "$&\n  extra?: number"), []);
  }
  for (const narrower of ["TestObjects", "FeedClient & Disposable"]) {
    assert.notDeepEqual(breaksAfter(/^(function connect.*)<FeedClient>$/, `$1<${narrower}>`), [], narrower);
  }
  assert.deepEqual(breaksAfter(/^class MasterClient\b.*/, "$&\n  extra(): void"), []);
});

/** Compares the record of the oldest release with a copy in which one text is replaced. */
function changed(part: keyof Surface, from: string | RegExp, to: string): string[] {
  const old = recorded("7bd38e7");
  const text = JSON.stringify(old[part], undefined, 2);
  const other = text.replace(from, to);
  assert.notEqual(other, text, `${part} has no ${from}`);
  return compareSurfaces(old, { ...old, [part]: JSON.parse(other) });
}

test("removed names are reported", () => {
  const line = (name: string): RegExp => new RegExp(`\\n *"${name}": .*`);
  assert.deepEqual(changed("commands", line("drumline shard create --voters"), ""), [
    "drumline shard create --voters is removed",
  ]);
  assert.deepEqual(changed("proto", line("field drumline.v1.ProposeRequest.shard_id"), ""), [
    "field drumline.v1.ProposeRequest.shard_id is removed",
  ]);
  assert.deepEqual(changed("proto", line("rpc drumline.v1.NodeHost/Read"), ""), [
    "rpc drumline.v1.NodeHost/Read is removed",
  ]);
  assert.deepEqual(changed("metrics", line("drumline_replicas"), ""), ["drumline_replicas is removed"]);
  assert.deepEqual(changed("settings", line("nodehost region"), ""), ["nodehost region is removed"]);
  assert.deepEqual(changed("errors", line("DL_ERR_TIMEOUT"), ""), ["DL_ERR_TIMEOUT is removed"]);
  assert.deepEqual(changed("api", /\n *" {2}leaseRead\?: .*/, ""), ["ReplicaConfig.leaseRead is removed"]);
  assert.deepEqual(changed("api", /"interface CallOptions"/, '"interface Other"'), [
    "CallOptions is not exported by drumline",
  ]);
});

test("narrowed and changed types are reported", () => {
  assert.deepEqual(changed("commands", '"drumline shard list --host": "<>"', '"drumline shard list --host": ""'), [
    'drumline shard list --host is "", was "<>"',
  ]);
  assert.deepEqual(changed("commands", '"drumline status": ""', '"drumline status": "<>"'), [
    'drumline status is "<>", was ""',
  ]);
  assert.deepEqual(
    changed("commands", '"drumline status": ""', '"drumline status": "", "drumline status --a": "must be given"'),
    ["drumline status --a is required"],
  );
  assert.deepEqual(changed("proto", /(field drumline.v1.ProposeRequest.shard_id.*) = 1/, "$1 = 9"), [
    'field drumline.v1.ProposeRequest.shard_id is "uint64 = 9", was "uint64 = 1"',
  ]);
  assert.deepEqual(changed("metrics", '"drumline_replicas": "gauge"', '"drumline_replicas": "counter"'), [
    'drumline_replicas is "counter", was "gauge"',
  ]);
  assert.deepEqual(changed("api", "electionTicks?:", "electionTicks:"), ["ReloadableConfig.electionTicks is required"]);
  assert.deepEqual(changed("api", "  commit: number", "  commit: number | undefined"), [
    "ClusterInfo.commit: may also be undefined",
  ]);
  assert.deepEqual(changed("api", /(syncRead\(shardId: .*undefined)\)/, "$1, level: string)"), [
    "NodeHost.syncRead(level) is required",
  ]);
});

test("a record does not differ from itself", () => {
  for (const release of RELEASES) assert.deepEqual(compareSurfaces(recorded(release), recorded(release)), [], release);
});

test("additions and wider types are accepted", () => {
  assert.deepEqual(changed("commands", '"drumline shard show": "<>"', '"drumline shard show": "[…]"'), []);
  assert.deepEqual(changed("errors", "{", '{ "OTHER": "",'), []);
  assert.deepEqual(changed("api", "interface CallOptions", 'interface CallOptions", "  retries?: number'), []);
  assert.deepEqual(changed("api", /syncRead\(shardId: number/, "syncRead(shardId: number | string"), []);
  assert.deepEqual(changed("api", /("type Role = .*)",/, '$1 | \\"other\\"",'), []);
});
