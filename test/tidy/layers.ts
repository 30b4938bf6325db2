/**
 * The complete table of allowed imports; biome.json covers a part of it in the editor. The longest matching `folder`
 * applies; `may` lists path prefixes from the root. Test files may import anything.
 */
export interface Layer {
  readonly folder: string;
  readonly may: readonly string[];
  /** Exceptions to `may`. */
  readonly mayNot?: readonly string[];
  /** Allowed packages and `node:` modules; "node:*" = all of Node. */
  readonly packages: readonly string[];
}

const PURE = [
  "shared/types/",
  "shared/codec/",
  "shared/errors.ts",
  "shared/limits.ts",
  "shared/assert.ts",
  "shared/lazy-list.ts",
  "shared/lazy-map.ts",
  "shared/config/timing.ts",
];
/** Files with types of the environment and of ports, without code. */
const PORTS = ["shared/env/env.ts", "shared/files/port.ts", "shared/bus/port.ts"];
const ENGINE_PORTS = ["nodehost/logdb/port.ts", "nodehost/logdb/types.ts", "nodehost/transport/port.ts"];
const RSM_TYPES = ["nodehost/rsm/index.ts", "nodehost/rsm/state-machine.ts", "nodehost/rsm/types.ts"];
const NODEHOST_DOORS = [
  "nodehost/index.ts",
  "nodehost/client/index.ts",
  "nodehost/apps/index.ts",
  "nodehost/objects/index.ts",
  "nodehost/testing.ts",
];
const NODE = ["node:*"];
const PROTOBUF = ["protobufjs", "#gen"];
const GRPC = ["@grpc/grpc-js"];

export const LAYERS: readonly Layer[] = [
  { folder: "shared/", may: PURE, packages: [] },
  { folder: "shared/config/timing.ts", may: [], packages: [] },
  {
    folder: "shared/env/",
    may: [...PURE, "shared/env/"],
    packages: [...NODE, "@node-rs/crc32", "pino", "prom-client"],
  },
  { folder: "shared/files/", may: [...PURE, ...PORTS, "shared/files/"], packages: NODE },
  {
    folder: "shared/bus/",
    may: [...PURE, ...PORTS, "shared/env/real-env.ts", "shared/bus/"],
    packages: [...NODE, "nats"],
  },
  {
    folder: "shared/bus/signed-bus.ts",
    may: [
      ...PURE,
      ...PORTS,
      "shared/env/log-rate-limit.ts",
      "shared/tls/",
      "shared/wire/signature-codec.ts",
      "shared/bus/",
    ],
    packages: NODE,
  },
  { folder: "shared/tls/", may: [...PURE, ...PORTS, "shared/env/log-rate-limit.ts", "shared/tls/"], packages: NODE },
  {
    folder: "shared/access/",
    may: [
      ...PURE,
      ...PORTS,
      "shared/env/",
      "shared/wire/grpc-status.ts",
      "shared/wire/call-memory.ts",
      "shared/tls/",
      "shared/access/",
    ],
    packages: [...NODE, ...GRPC],
  },
  {
    folder: "shared/masters/",
    may: [...PURE, "shared/access/", "shared/wire/", "shared/masters/"],
    packages: ["node:os", ...GRPC, ...PROTOBUF],
  },
  { folder: "shared/registry/", may: [...PURE, "shared/waiting-iterator.ts", "shared/registry/"], packages: [] },
  { folder: "shared/wire/", may: [...PURE, "shared/wire/"], packages: [...PROTOBUF, ...GRPC] },
  { folder: "shared/lmdb/", may: [...PURE, "shared/lmdb/"], packages: [...NODE, "lmdb"] },
  { folder: "shared/instances/", may: [...PURE, ...PORTS, "shared/instances/"], packages: NODE },
  { folder: "shared/config/", may: [...PURE, ...PORTS, "shared/config/"], packages: [...NODE, "zod", "yaml"] },
  { folder: "nodehost/", may: ["shared/", "nodehost/"], packages: [] },
  { folder: "nodehost/log/", may: [...PURE, "nodehost/log/"], packages: [] },
  { folder: "nodehost/raft/", may: [...PURE, "nodehost/raft/", "nodehost/log/"], packages: [] },
  { folder: "nodehost/rsm/", may: [...PURE, ...PORTS, "nodehost/rsm/"], packages: ["snappy"] },
  {
    folder: "nodehost/workers/",
    may: [...PURE, "nodehost/rsm/", "nodehost/workers/", "shared/env/real-env.ts"],
    packages: ["node:worker_threads", "node:os"],
  },
  { folder: "nodehost/logdb/", may: ["shared/", "nodehost/logdb/"], packages: [...NODE, "lmdb"] },
  { folder: "nodehost/transport/", may: ["shared/", "nodehost/transport/"], packages: [...NODE, ...PROTOBUF] },
  {
    folder: "nodehost/engine/",
    may: [...PURE, ...PORTS, ...ENGINE_PORTS, "nodehost/engine/", "nodehost/raft/", "nodehost/log/", "nodehost/rsm/"],
    packages: [],
  },
  {
    folder: "nodehost/api/",
    may: ["shared/", "nodehost/"],
    packages: [...NODE, ...GRPC, ...PROTOBUF, "fs-native-extensions"],
  },
  { folder: "nodehost/tools/", may: ["shared/", "nodehost/"], packages: NODE },
  { folder: "nodehost/apps/", may: [...PURE, ...RSM_TYPES, "nodehost/apps/"], packages: ["node:url", "node:path"] },
  {
    folder: "nodehost/apps/kv-disk/",
    may: [...PURE, ...RSM_TYPES, "nodehost/apps/", "shared/lmdb/"],
    packages: [...NODE, "lmdb"],
  },
  {
    folder: "nodehost/objects/",
    may: [...PURE, ...PORTS, "shared/env/real-env.ts", "nodehost/index.ts", "nodehost/objects/"],
    packages: [
      "node:zlib",
      "node:worker_threads",
      "node:inspector",
      "node:fs",
      "node:path",
      "node:events",
      "node:timers",
      "node:util",
    ],
  },
  { folder: "nodehost/objects/http/", may: ["shared/", "nodehost/index.ts", "nodehost/objects/"], packages: NODE },
  {
    folder: "nodehost/client/",
    // The engine is allowed only for the type of a replica's settings.
    may: ["shared/", "nodehost/objects/port.ts", "nodehost/client/", "nodehost/engine/index.ts"],
    packages: [...GRPC, ...PROTOBUF, "node:perf_hooks"],
  },
  {
    folder: "nodehost/objects/client/",
    may: ["shared/", "nodehost/client/index.ts", "nodehost/objects/"],
    packages: [],
  },
  { folder: "master/", may: [], packages: [] },
  { folder: "master/db/", may: [...PURE, "master/db/"], packages: [] },
  { folder: "master/detect/", may: [...PURE, "master/detect/", "master/db/"], packages: [] },
  { folder: "master/plan/", may: [...PURE, "master/plan/", "master/detect/", "master/db/"], packages: [] },
  {
    folder: "master/loop/",
    may: ["shared/", ...NODEHOST_DOORS, "master/loop/", "master/plan/", "master/detect/", "master/db/"],
    packages: [...NODE, ...PROTOBUF, "node-cron"],
  },
  {
    folder: "master/api/",
    may: ["shared/", ...NODEHOST_DOORS, "master/api/", "master/loop/", "master/plan/", "master/detect/", "master/db/"],
    packages: [...NODE, ...PROTOBUF, ...GRPC],
  },
  { folder: "master/dashboard/", may: ["shared/", "master/"], packages: NODE },
  {
    // Commands reach masters and hosts only through the public clients.
    folder: "master/cli/",
    may: ["shared/", ...NODEHOST_DOORS, "master/"],
    mayNot: ["shared/wire/", "shared/masters/"],
    packages: [...NODE, "commander", "cli-progress", "yaml"],
  },
  {
    // Runs the servers.
    folder: "master/cli/process/",
    may: ["shared/", ...NODEHOST_DOORS, "master/"],
    packages: [...NODE, ...PROTOBUF, ...GRPC, "commander", "cli-progress", "yaml", "prom-client"],
  },
];

/** Packages that only these files may import, whatever their layer allows. */
export const ONE_DOOR: Readonly<Record<string, RegExp>> = {
  nats: /^shared\/bus\/nats-bus\.ts$/,
  lmdb: /^(shared\/lmdb|nodehost\/logdb|nodehost\/apps\/kv-disk)\/[\w-]+\.ts$/,
  pino: /^shared\/env\/pino-logger\.ts$/,
  "prom-client": /^(shared\/env\/prom-metrics|master\/cli\/.+)\.ts$/,
  "fs-native-extensions": /^nodehost\/api\/hostdir\/host-dir\.ts$/,
};

/** Files that other folders may import in addition to index.ts: ports and types. */
export const SIDE_DOORS = /\/(index|port|ports|types|state-machine|testing|suite)\.ts$/;

export function layerOf(path: string): Layer | undefined {
  const fitting = LAYERS.filter((layer) => path.startsWith(layer.folder));
  return fitting.sort((a, b) => b.folder.length - a.folder.length)[0];
}

/** "protobufjs/minimal.js" → "protobufjs"; "@grpc/grpc-js" stays; "#gen/drumline.js" → "#gen". */
export function packageOf(specifier: string): string {
  const [first = "", second = ""] = specifier.split("/");
  return first.startsWith("@") ? `${first}/${second}` : first;
}
