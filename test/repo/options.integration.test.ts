/**
 * Every public function that takes options refuses an unknown name, a value of the wrong type, and something that is not
 * an object. The functions are found in the declarations, so a new function fails here until it checks its options.
 */
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { type TestContext, test } from "node:test";
import { pathToFileURL } from "node:url";
import { open } from "../../deploy/server/index.js";
import { type LeaderContext, NodeHost } from "../../nodehost/index.js";
import { createHostInstance } from "../../nodehost/instances/instance.js";
import { KvClient, kvApp } from "../../nodehost/kv.js";
import { collection, defineObject, type EffectContext } from "../../nodehost/objects.js";
import { SimBroker, SimDisk, SimNetwork } from "../../nodehost/testing.js";
import { TestObjects } from "../../nodehost/testkit/test-objects.js";
import { HostClient, MasterClient, ShardClient, ShardRegistry } from "../../shared/client/index.js";
import { connect } from "../../shared/client/web/browser/index.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { tempDir } from "../kit/temp.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { ENTRY_POINTS, findOptionParameters, type OptionParameter } from "./option-parameters.js";

/** Interfaces that an application implements and Drumline calls, and the calls between Drumline's own parts. */
const PORTS =
  /^(Bus|Files|IMasterClient|Kv(Shards|Writer)|MasterClientHost|Object(Calls|Peers)|PeerRules|PortFactories|RunningInstance|\w*StateMachine|Transport(Handler|Harness))$/;
/** Errors take the options of `Error`, and a simulated disk opens a file like a real one. */
const EXEMPT = /^(\S+ new (Op|FatalStorage)Error|SimDisk open)$/;

type Use = (receiver: object) => unknown;

/** Runs a function with the collection of a running command, which is valid only during the command. */
let useCollection: Use = () => {};
let effectContext: EffectContext | undefined;
const Box = defineObject("box", {
  initial: () => ({ n: 0 }),
  collections: { a: collection({ follow: true }) },
  indexes: { a: ({ n }) => n },
  commands: {
    use: ({ collections }) => void useCollection(collections.a),
    begin: ({ start }) => void start("wait"),
  },
  effects: {
    wait: {
      run: (context) => {
        effectContext = context;
      },
    },
  },
  authorize: () => true,
});

/** Creates an instance of each type whose methods take options. */
async function receiversOf(t: TestContext): Promise<Map<string, object>> {
  const limit = { timeoutMs: HANG_MS };
  const drumline = await open({ objects: [Box], data: await tempDir(), shards: 1, ports: 0, ...limit });
  const host = await NodeHost.open({ raftAddress: "127.0.0.1:0", apiAddress: "127.0.0.1:0", dataDir: await tempDir() });
  const registry = await ShardRegistry.open([drumline.addresses.api], {}, limit);
  const [shards, hostShards] = [new ShardClient(registry), new ShardClient(async () => [host.apiAddress])];
  const [masters, hostClient] = [new MasterClient(drumline.addresses.admin), new HostClient(host.apiAddress)];
  const [objects, page] = [new TestObjects([Box]), connect("/objects")];
  const clients = [shards, hostShards, registry, masters, hostClient, objects, page];
  t.after(() => Promise.all([...clients, host, drumline].map((one) => one.close())));
  let leader: LeaderContext | undefined;
  const app = {
    ...kvApp(),
    whileLeader: async (context: LeaderContext) => {
      leader = context;
    },
  };
  await host.startApp(new Map([[1, host.raftAddress]]), false, app, { shardId: 1, replicaId: 1 });
  await eventually("the run of the leader", () => leader);
  await objects.object(Box, "a").begin();
  const env = createRealEnv();
  const receivers = {
    ...{ ObjectClient: drumline, FeedClient: drumline, Keyspaces: drumline, OpenDeployment: drumline },
    ...{ TestObjects: objects, EffectContext: effectContext, BrowserClient: page, Instance: createHostInstance(1, 1) },
    ...{ NodeHost: host, NodeUser: host.getNodeUser(1), LogReader: host.getLogReader(1), LeaderContext: leader },
    ...{ MasterClient: masters, DetailedMasterCalls: masters.detailed, BackupCalls: masters.backups },
    ...{ HostClient: hostClient, ShardClient: shards, ShardRegistry: registry, KvClient: new KvClient(hostShards, 1) },
    ...{ ShardKeyspace: await shards.keyspace("main", limit), ShardSession: await hostShards.withSession(1, limit) },
    ...{ SimBroker: new SimBroker({ env }), SimDisk: new SimDisk(), SimNetwork: new SimNetwork({ env }) },
  };
  const all = new Map<string, object>(Object.entries(receivers).map(([name, value]) => [name, Object(value)]));
  for (const [entry, file] of ENTRY_POINTS)
    all.set(entry, await import(pathToFileURL(file.replace(".d.ts", ".js")).href));
  return all;
}

/** Returns a valid argument for a parameter of this type. */
function argumentOf(type: string, host: NodeHost): unknown {
  if (type === "number") return 1;
  if (type === "boolean") return false;
  if (type === "Session") return host.getNoOPSession(1);
  if (type === "ObjectHost") return host;
  if (type === "WebServer") return createServer();
  if (type === "App") return kvApp();
  if (/Definition\b(?!.*\[\])/.test(type)) return Box;
  if (type.startsWith("ReadonlyMap")) return new Map();
  if (/^(string \| )?readonly string\[\]$/.test(type)) return ["127.0.0.1:1"];
  if (type.endsWith("[]")) return [];
  return /^(string|Name|ShardRef|BytesInput|Address)\b/.test(type) ? "a" : {};
}

/** The options that a function requires before it looks at the values of the others. */
async function requiredOptions(): Promise<Record<string, object>> {
  const host = { raftAddress: "127.0.0.1:0", dataDir: await tempDir() };
  return {
    "NodeHost.open": host,
    openHost: host,
    attach: { path: "/objects", types: [Box], authenticate: () => "ann" },
    defineObject: { initial: () => ({}), commands: {} },
    "./server open": { objects: [Box], data: await tempDir() },
    "Collection list": { limit: 1 },
    "ReadonlyCollection list": { limit: 1 },
  };
}

function call(receiver: object, member: string, args: unknown[]): unknown {
  if (member.startsWith("new ")) return Reflect.construct(Reflect.get(receiver, member.slice(4)), args);
  const [first = "", second] = member.split(".");
  return second === undefined ? Object(receiver)[first](...args) : Object(receiver)[first][second](...args);
}

/** Returns the error of the call, or of the first step of the iteration that it returns. */
async function errorOf(run: () => unknown): Promise<{ code?: string; message: string }> {
  try {
    await Object(await run())
      [Symbol.asyncIterator]?.()
      .next();
    return { message: "accepted" };
  } catch (error) {
    return Object(error);
  }
}

test("every public function refuses unknown options, wrong types, and options that are no object", async (t) => {
  const parameters = findOptionParameters().filter(
    ({ owner, member, types, position }) =>
      !PORTS.test(owner) && !EXEMPT.test(`${owner} ${member}`) && types[position] !== "SessionCalls",
  );
  assert.ok(parameters.length > 200, `only ${parameters.length} parameters were found`);
  const receivers = await receiversOf(t);
  const required = await requiredOptions();
  const [host, objects] = [receivers.get("NodeHost") as NodeHost, receivers.get("TestObjects") as TestObjects];
  const attempt = async ({ owner, member, position, types }: OptionParameter, options: unknown) => {
    const args = types.map((type, at) => (at === position ? options : argumentOf(type, host)));
    if (member === "NodeHost.open" && position === 1) args[0] = required[member];
    const use = (receiver: object) => errorOf(() => call(receiver, member, args));
    if (!owner.endsWith("Collection")) return await use(receivers.get(owner) ?? {});
    let error = errorOf(() => {});
    useCollection = (rows) => (error = use(rows));
    await objects.object(Box, "a").use();
    return await error;
  };
  const problems: string[] = [];
  for (const parameter of parameters) {
    const { owner, member, position, names } = parameter;
    if (!receivers.has(owner) && !owner.endsWith("Collection")) {
      problems.push(`${owner}.${member} takes options: add a ${owner} to receiversOf`);
      continue;
    }
    const valid =
      member === "NodeHost.open" && position === 1 ? {} : (required[`${owner} ${member}`] ?? required[member]);
    const cases: [options: unknown, expected: RegExp][] = [
      [{ ...valid, notAnOption: 1 }, /"notAnOption" is not an option/],
      [5, /expected an object|needs (options|a name and a definition)/],
      // The cause of an error may be any value.
      ...names
        .filter((name) => name !== "cause")
        .map((name): [object, RegExp] => [{ ...valid, [name]: Symbol.iterator }, new RegExp(`\\b${name}\\b`)]),
    ];
    for (const [options, expected] of cases) {
      const { code = "", message } = await attempt(parameter, options);
      if (
        ["DL_ERR_INVALID_ARGUMENT", "DL_ERR_INVALID_CONFIG", "DL_ERR_INVALID_ADDRESS"].includes(code) &&
        expected.test(message) &&
        !/is not an option/.test(message.replace(expected, ""))
      )
        continue;
      problems.push(`${owner} ${member}, argument ${position + 1}: expected ${expected}, got ${message}`);
      break;
    }
  }
  assert.deepEqual(problems, []);
});
