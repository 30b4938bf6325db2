/**
 * The table of allowed imports. The longest matching `folder` applies; `may` lists path prefixes from the root. A folder
 * may always import itself, and tests may import anything. source.test.ts also demands that no two folders import each
 * other.
 */
export interface Layer {
  readonly folder: string;
  readonly may: readonly string[];
  /** Exceptions to `may`. */
  readonly mayNot?: readonly string[];
  /** Allowed packages and `node:` modules; "node:*" = all of Node. */
  readonly packages: readonly string[];
}

function within(parent: string, ...names: string[]): string[] {
  return names.map((name) => `${parent}/${name}/`);
}

/** Makes a layer of each folder, which may import `base` and the folders after it. */
function stack(folders: readonly string[], base: readonly string[], packages: readonly string[]): Layer[] {
  return folders.map((folder, at) => ({ folder, may: [...base, ...folders.slice(at)], packages }));
}

/** Code without I/O, time or randomness, which every layer may import. */
const PURE = [
  "shared/types/",
  "shared/codec/",
  "shared/input/",
  "shared/text/",
  "shared/retries/backoff.ts",
  "shared/clock-votes.ts",
  "shared/collections/observers.ts",
  "shared/pick.ts",
  "shared/collections/sorted-keys.ts",
  "shared/collections/sum.ts",
  "shared/raft/",
  "shared/errors.ts",
  "shared/kinds.ts",
  "shared/limits.ts",
  "shared/assert.ts",
  "shared/collections/lazy-list.ts",
  "shared/collections/lazy-map.ts",
  "shared/scheduling/sliced.ts",
  "shared/version.ts",
  "shared/config/timing.ts",
];
/** Everything that must be pure. source.test.ts checks the code, and that biome.json restricts the same files. */
export const PURE_CODE = [
  ...PURE,
  "nodehost/objects/table/key-gaps.ts",
  "nodehost/raft/",
  "master/db/",
  "master/detect/",
  "master/plan/",
];
/** Files with types of the environment and of ports, without code. */
const PORTS = ["shared/env/env.ts", "shared/files/port.ts", "shared/bus/port.ts"];
const SLICER = "shared/scheduling/time-slicer.ts";
const CALL_QUEUES = ["shard-queue", "load-shedder", "overload-meter"].map((name) => `shared/scheduling/${name}.ts`);
const ENGINE_PORTS = ["nodehost/logdb/port.ts", "nodehost/logdb/types.ts", "nodehost/transport/port.ts"];
const RSM_TYPES = ["nodehost/rsm/index.ts", "nodehost/rsm/state-machine.ts", "nodehost/rsm/types.ts"];
const ENGINE = ["nodehost/engine/", "nodehost/raft/", "nodehost/rsm/", "nodehost/logdb/", "nodehost/transport/"];
const BELOW_API = ["shared/", ...ENGINE, ...within("nodehost", "lmdb", "datadir", "peers", "background")];
/** A host without its services. */
const API = [...BELOW_API, "nodehost/api/"];
/** The folders of a host's API, from the top. Each may import only those after it. */
const API_FOLDERS = within(
  "nodehost/api",
  ...["replicas", "transfers", "observing", "parts", "requests", "options", "events"],
);
const NODEHOST_EXPORTS = ["nodehost/index.ts", "nodehost/apps/index.ts", "nodehost/objects.ts", "nodehost/backups.ts"];
const HOST_HELPERS = ["nodehost/datadir/host-dir.ts", "nodehost/host/cleanup-stack.ts", "nodehost/api/options/warn.ts"];
/** Objects know their host only by the interface in object-host.ts. */
const OBJECTS_HOST = [
  "shared/",
  "nodehost/lmdb/",
  ...RSM_TYPES,
  "nodehost/engine/index.ts",
  "nodehost/api/options/call-options.ts",
  "nodehost/api/host-calls.ts",
  "nodehost/api/options/host-exposure.ts",
];
const OBJECT_STATE = "nodehost/objects/state/";
/** The folders of the object runtime, from the top. Each may import only those after it. */
const OBJECT_FOLDERS = within(
  "nodehost/objects",
  ...["metrics", "calls", "admin", "splits", "release-check", "feed", "transfers", "effects", "background-jobs"],
  ...["commands", "tasks", "releases", "crashes", "admission", "method-runs", "ports", "drafts"],
);
const PLANNER = ["master/plan/", "master/detect/", "master/db/"];
/** The planner's folders, from the top. Each may import only those after it. */
const PLANNER_FOLDERS = [
  "admin",
  "balance",
  "growth",
  "check",
  "upkeep",
  "split",
  "repair",
  "placement",
  "facts",
  "pass",
  "costs",
].map((name) => `master/plan/${name}/`);
const RUNNING_MASTER = ["master/members/", "master/backup/", "master/outages/", "master/loop/"];
const NODE = ["node:*"];
const PROTOBUF = ["protobufjs", "#gen"];
const GRPC = ["@grpc/grpc-js"];

export const LAYERS: readonly Layer[] = [
  { folder: "shared/", may: PURE, packages: [] },
  { folder: "shared/config/timing.ts", may: [], packages: [] },
  { folder: "shared/patches/", may: PURE, packages: NODE },
  {
    folder: "shared/env/",
    may: [...PURE, "shared/patches/empty-context.ts"],
    packages: [...NODE, "@node-rs/crc32"],
  },
  {
    folder: "shared/scheduling/",
    may: [...PURE, ...PORTS, "shared/env/log-rate-limiter.ts", "shared/retries/overload-thresholds.ts"],
    packages: ["node:async_hooks"],
  },
  { folder: "deploy/cli/broker/", may: [...PURE, ...PORTS, "shared/env/real-env.ts"], packages: NODE },
  { folder: "shared/files/", may: [...PURE, ...PORTS], packages: NODE },
  {
    folder: "shared/bus/",
    may: [...PURE, ...PORTS, "shared/env/real-env.ts", "shared/access/tls/key-mode.ts"],
    packages: [...NODE, "nats"],
  },
  {
    folder: "shared/bus/signed-bus.ts",
    may: [
      ...PURE,
      ...PORTS,
      "shared/env/log-rate-limiter.ts",
      "shared/access/tls/",
      "shared/wire/signature-codec.ts",
      "shared/bus/",
    ],
    packages: NODE,
  },
  { folder: "shared/access/tls/", may: [...PURE, ...PORTS, "shared/env/log-rate-limiter.ts"], packages: NODE },
  {
    folder: "shared/access/",
    may: [
      ...PURE,
      ...PORTS,
      "shared/env/",
      "shared/scheduling/",
      "shared/wire/grpc-status.ts",
      "shared/wire/call-memory.ts",
      "shared/wire/channel.ts",
      "shared/wire/grpc.ts",
      "shared/wire/calls.ts",
      "shared/patches/empty-context.ts",
      "shared/access/tls/",
    ],
    packages: [...NODE, ...GRPC],
  },
  { folder: "shared/registry/", may: [...PURE, "shared/collections/pull-iterator.ts"], packages: [] },
  { folder: "shared/wire/", may: PURE, packages: [...PROTOBUF, ...GRPC] },
  {
    folder: "nodehost/lmdb/",
    may: [...PURE, ...PORTS, "shared/files/", "shared/env/heap.ts"],
    packages: [...NODE, "lmdb"],
  },
  { folder: "shared/instances/", may: [...PURE, ...PORTS, "shared/env/heap.ts"], packages: NODE },
  { folder: "shared/config/", may: [...PURE, ...PORTS], packages: [...NODE, "zod", "yaml"] },
  { folder: "shared/objects/", may: PURE, packages: ["node:buffer", "node:util", "node:diagnostics_channel"] },
  {
    folder: "shared/client/",
    may: ["shared/"],
    packages: [...GRPC, ...PROTOBUF, "node:os", "node:perf_hooks", "node:crypto", "node:events", "node:zlib"],
  },
  // The object client attaches the gateway, which reaches hosts only through the interfaces in its route.ts.
  {
    folder: "shared/client/web/gateway/",
    may: ["shared/"],
    mayNot: [
      ...within("shared/client", "hosts", "shards", "masters", "objects"),
      "shared/client/index.ts",
      "shared/client/port.ts",
    ],
    packages: [...NODE, "ws"],
  },
  {
    // Runs in browsers. Of the files of objects only refusal.ts and cursor.ts are loaded; the others give types.
    folder: "shared/client/web/browser/",
    may: [
      "shared/input/arguments.ts",
      "shared/input/option-table.ts",
      "shared/errors.ts",
      "shared/kinds.ts",
      "shared/retries/backoff.ts",
      "shared/retries/overload-period.ts",
      "shared/retries/overload-thresholds.ts",
      ...["refusal", "cursor", "definition", "follow", "follow-positions"].map((name) => `shared/objects/${name}.ts`),
    ],
    packages: [],
  },
  {
    // Runs in browsers, too.
    folder: "shared/client/web/react/",
    may: [
      "shared/client/web/browser/",
      "shared/input/arguments.ts",
      "shared/input/option-table.ts",
      "shared/retries/backoff.ts",
      "shared/errors.ts",
      ...["refusal", "definition", "follow"].map((name) => `shared/objects/${name}.ts`),
    ],
    packages: ["react"],
  },
  { folder: "nodehost/", may: ["shared/", "nodehost/"], packages: [] },
  { folder: "nodehost/instances/", may: [...API, "nodehost/host/"], packages: [] },
  { folder: "nodehost/raft/", may: PURE, packages: [] },
  { folder: "nodehost/raft/log/", may: PURE, packages: [] },
  { folder: "nodehost/rsm/", may: [...PURE, ...PORTS, SLICER], packages: ["snappy"] },
  {
    folder: "nodehost/workers/",
    may: [...PURE, "nodehost/rsm/", "shared/env/real-env.ts"],
    packages: ["node:worker_threads", "node:os"],
  },
  { folder: "nodehost/logdb/", may: ["shared/", "nodehost/lmdb/"], packages: [...NODE, "lmdb"] },
  { folder: "nodehost/transport/", may: ["shared/"], packages: [...NODE, ...PROTOBUF] },
  {
    folder: "nodehost/engine/",
    may: [
      ...PURE,
      ...PORTS,
      "shared/env/log-rate-limiter.ts",
      "shared/retries/overload-thresholds.ts",
      ...ENGINE_PORTS,
      SLICER,
      ...CALL_QUEUES,
      "shared/scheduling/slow-calls.ts",
      "nodehost/raft/",
      "nodehost/rsm/",
    ],
    packages: [],
  },
  { folder: "nodehost/datadir/", may: ["shared/", ...ENGINE], packages: [...NODE, "fs-native-extensions"] },
  { folder: "nodehost/peers/", may: ["shared/", ...ENGINE, "nodehost/datadir/"], packages: [] },
  { folder: "nodehost/background/", may: BELOW_API, packages: NODE },
  { folder: "nodehost/api/", may: API, packages: NODE },
  ...stack(API_FOLDERS, BELOW_API, NODE),
  { folder: "nodehost/agent/", may: API, packages: NODE },
  { folder: "nodehost/grpc/", may: API, packages: [...GRPC, ...PROTOBUF] },
  {
    folder: "nodehost/host/",
    may: [
      ...API,
      "nodehost/agent/",
      "nodehost/grpc/",
      ...["app", "host-objects", "http/gateway", "machines"].map((name) => `nodehost/objects/${name}.ts`),
    ],
    packages: [],
  },
  // Imports only the type of prom-client's registry.
  { folder: "nodehost/host/app.ts", may: [...PORTS, ...RSM_TYPES, "nodehost/host/"], packages: ["prom-client"] },
  { folder: "nodehost/tools/", may: API, packages: NODE },
  { folder: "nodehost/apps/", may: [...PURE, ...RSM_TYPES], packages: ["node:url", "node:path"] },
  {
    folder: "nodehost/apps/kv-disk/",
    may: [...PURE, ...PORTS, ...RSM_TYPES, "nodehost/apps/", "nodehost/lmdb/"],
    packages: [...NODE, "lmdb"],
  },
  { folder: "nodehost/objects/", may: OBJECTS_HOST, packages: NODE },
  { folder: "nodehost/objects/table/", may: ["shared/", "nodehost/lmdb/"], packages: [...NODE, "lmdb"] },
  // Every replica must compute the same from the log, so this is without the application, clients, and the network.
  ...stack(
    [OBJECT_STATE, ...within("nodehost/objects/state", "stores", "formats", "values")],
    [...PURE, ...PORTS, ...RSM_TYPES, "shared/objects/", "nodehost/objects/table/"],
    ["node:crypto", "node:util", "node:zlib"],
  ),
  ...stack(OBJECT_FOLDERS, [...OBJECTS_HOST, OBJECT_STATE, "nodehost/objects/table/key-gaps.ts"], NODE),
  { folder: "nodehost/testkit/", may: ["shared/", "nodehost/"], packages: NODE },
  { folder: "master/", may: [], packages: [] },
  { folder: "master/db/", may: PURE, packages: [] },
  { folder: "master/db/state/", may: PURE, packages: [] },
  { folder: "master/detect/", may: [...PURE, "master/db/"], packages: [] },
  { folder: "master/plan/", may: [...PURE, ...PLANNER], packages: [] },
  ...stack(PLANNER_FOLDERS, [...PURE, "master/detect/", "master/db/"], []),
  { folder: "master/outages/", may: ["shared/", ...PLANNER], packages: [] },
  { folder: "master/members/", may: ["shared/", ...NODEHOST_EXPORTS, ...PLANNER], packages: [...NODE, ...PROTOBUF] },
  {
    folder: "master/backup/",
    may: ["shared/", ...NODEHOST_EXPORTS, ...PLANNER, "master/members/"],
    packages: [...NODE, ...PROTOBUF],
  },
  {
    folder: "master/loop/",
    may: ["shared/", ...NODEHOST_EXPORTS, ...PLANNER, "master/members/", "master/backup/", "master/outages/"],
    packages: [...NODE, ...PROTOBUF, "node-cron"],
  },
  { folder: "master/views/", may: ["shared/", ...PLANNER, ...RUNNING_MASTER], packages: [] },
  {
    folder: "master/api/",
    may: ["shared/", ...NODEHOST_EXPORTS, ...PLANNER, ...RUNNING_MASTER, "master/views/"],
    packages: [...NODE, ...PROTOBUF, ...GRPC],
  },
  { folder: "master/dashboard/", may: ["shared/", "master/"], packages: NODE },
  {
    // A whole deployment in one process.
    folder: "deploy/server/",
    may: ["shared/", ...NODEHOST_EXPORTS, ...HOST_HELPERS, "nodehost/objects/app.ts", "master/"],
    packages: [...NODE, "prom-client"],
  },
  {
    // Commands and the demo reach masters and hosts only through the public clients.
    folder: "deploy/cli/",
    may: ["shared/", ...NODEHOST_EXPORTS, "master/", "deploy/server/"],
    mayNot: ["shared/wire/", "shared/client/masters/index.ts", "shared/client/masters/call-sender.ts"],
    packages: [...NODE, "commander", "cli-progress", "yaml"],
  },
  {
    // Runs and prepares one machine of several.
    folder: "deploy/cli/serve/cluster/",
    may: [
      "shared/",
      ...NODEHOST_EXPORTS,
      "nodehost/datadir/host-dir.ts",
      "master/",
      "deploy/server/",
      "deploy/cli/common/",
      "deploy/cli/flags/",
      "deploy/cli/process/",
    ],
    packages: [...NODE, "yaml", "zod"],
  },
  {
    // Runs the servers.
    folder: "deploy/cli/process/",
    may: [
      "shared/",
      ...NODEHOST_EXPORTS,
      "master/",
      "deploy/server/",
      "deploy/cli/broker/",
      ...within("deploy/cli", "common", "flags"),
    ],
    packages: [...NODE, ...PROTOBUF, ...GRPC, "esbuild", "pino"],
  },
  {
    // Locks an archive as a host locks its directory.
    folder: "deploy/cli/object/changes.ts",
    may: ["shared/", "nodehost/datadir/host-dir.ts", "deploy/cli/"],
    packages: NODE,
  },
  {
    // Locks its directory as a host does.
    folder: "deploy/cli/dev/dev-data.ts",
    may: ["shared/", ...NODEHOST_EXPORTS, ...HOST_HELPERS, "deploy/cli/"],
    packages: NODE,
  },
];

/** Packages that only these files may import, whatever their layer allows. */
export const ONE_DOOR: Readonly<Record<string, RegExp>> = {
  nats: /^shared\/bus\/nats-bus\.ts$/,
  lmdb: /^(nodehost\/lmdb|nodehost\/logdb|nodehost\/apps\/kv-disk|nodehost\/objects\/table)\/[\w-]+\.ts$/,
  esbuild: /^deploy\/cli\/process\/typescript\.ts$/,
  ws: /^shared\/client\/web\/gateway\/(browser-connection|connection-authenticator)\.ts$/,
  pino: /^deploy\/cli\/process\/pino-logger\.ts$/,
  "prom-client": /^(deploy\/server\/process-metrics|nodehost\/host\/app)\.ts$/,
  "fs-native-extensions": /^nodehost\/datadir\/host-dir\.ts$/,
};

/** Other folders import these only through their index.ts, ports and types. */
export const CLOSED_FOLDERS =
  /^(nodehost\/(raft|rsm|logdb|transport|engine|apps|workers|tools|instances)|master\/(db|detect|plan|members|backup|loop|api))\//;
export const SIDE_DOORS = /\/(index|port|ports|types|state-machine)\.ts$/;

export function layerOf(path: string): Layer | undefined {
  const fitting = LAYERS.filter((layer) => path.startsWith(layer.folder));
  return fitting.sort((a, b) => b.folder.length - a.folder.length)[0];
}

/** "protobufjs/minimal.js" → "protobufjs"; "@grpc/grpc-js" stays; "#gen/drumline.js" → "#gen". */
export function packageOf(specifier: string): string {
  const [first = "", second = ""] = specifier.split("/");
  return first.startsWith("@") ? `${first}/${second}` : first;
}
