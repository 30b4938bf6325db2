/** Rules of this repository that the linter cannot check. Every failure names file and line. */
import assert from "node:assert/strict";
import { posix } from "node:path";
import { test } from "node:test";
import { CLOSED_FOLDERS, LAYERS, layerOf, ONE_DOOR, PURE_CODE, packageOf, SIDE_DOORS } from "./layers.js";
import { codeFiles, codeOnly, findLines, importsOf, isTest, read, textFiles } from "./scan.js";

const ts = codeFiles().filter((path) => path.endsWith(".ts"));
const examples = ts.filter((path) => path.startsWith("examples/"));
const product = ts.filter((path) => !isTest(path) && !examples.includes(path));

function none(problems: readonly string[]): void {
  assert.equal(problems.length, 0, `\n${problems.join("\n")}`);
}

test("the scan sees the sources", () => {
  assert.ok(product.length > 50 && product.includes("shared/errors.ts"));
  for (const { folder } of LAYERS) assert.ok(!folder.startsWith("/"), folder);
});

test("imports stay within their layer", () => {
  none(
    product.flatMap((path) => {
      const layer = layerOf(path);
      if (layer === undefined) return [`${path}: in no layer`];
      return importsOf(path, read(path)).flatMap(({ specifier, target, line }) => {
        const isOurs = specifier.startsWith(".");
        const name = packageOf(specifier);
        const isIn = (prefix: string): boolean => target.startsWith(prefix);
        const fits = isOurs
          ? (layer.may.some(isIn) || (isIn(layer.folder) && layer.folder.split("/").length > 2)) &&
            !layer.mayNot?.some(isIn)
          : layer.packages.includes(name) || (name.startsWith("node:") && layer.packages.includes("node:*"));
        return fits ? [] : [`${path}:${line}: ${layer.folder} may not import ${isOurs ? target : specifier}`];
      });
    }),
  );
});

/** Returns both folders, each cut off one level below the folder that they have in common. */
function branchesOf(from: string, to: string): string[] {
  const [ours, theirs] = [from.split("/"), to.split("/")];
  let shared = 0;
  while (shared < ours.length && ours[shared] === theirs[shared]) shared += 1;
  return [ours, theirs].map((names) => names.slice(0, shared + 1).join("/"));
}

test("no two folders import each other, also through their subfolders", () => {
  const folderOf = (path: string): string => posix.dirname(path);
  const examplesByPair = new Map<string, string>();
  for (const path of ts.filter((one) => !/\.test\.ts$|^(test|examples)\//.test(one))) {
    for (const { specifier, target, line } of importsOf(path, read(path))) {
      if (!specifier.startsWith(".") || folderOf(target) === folderOf(path)) continue;
      examplesByPair.set(branchesOf(folderOf(path), folderOf(target)).join(" "), `${path}:${line}: imports ${target}`);
    }
  }
  assert.ok(examplesByPair.has("nodehost/engine nodehost/raft"));
  none(
    [...examplesByPair].flatMap(([pair, one]) =>
      examplesByPair.has(pair.split(" ").reverse().join(" ")) ? [one] : [],
    ),
  );
});

/** The only file that creates the real implementations of the ports. */
const COMPOSITION_ROOT = "nodehost/host/compose.ts";

test("the engine's parts and the masters' folders are imported through their index.ts, ports and types", () => {
  const folderOf = (path: string) => path.split("/").slice(0, 2).join("/");
  // The files at the top of nodehost are the package's entry points, and the test kit simulates the parts.
  const isInside = (path: string) =>
    path.split("/").length > 2 && path !== COMPOSITION_ROOT && !path.startsWith("nodehost/testkit/");
  none(
    product.filter(isInside).flatMap((path) =>
      importsOf(path, read(path))
        .filter(({ target }) => CLOSED_FOLDERS.test(target) && folderOf(target) !== folderOf(path))
        .filter(({ target }) => !SIDE_DOORS.test(target))
        .map(({ target, line }) => `${path}:${line}: imports ${target}, not the index.ts of its folder`),
    ),
  );
});

test("examples import only public exports", () => {
  assert.ok(examples.length > 0);
  const isInside = (target: string): boolean => /^(shared|nodehost|master|test|proto|deploy)\//.test(target);
  none(
    examples.flatMap((path) =>
      importsOf(path, read(path))
        .filter(({ target }) => isInside(target))
        .map(({ specifier, line }) => `${path}:${line}: imports ${specifier}`),
    ),
  );
});

test("replaceable packages are imported in one place", () => {
  none(
    product.flatMap((path) =>
      importsOf(path, read(path))
        .filter(({ specifier }) => ONE_DOOR[packageOf(specifier)]?.test(path) === false)
        .map(({ specifier, line }) => `${path}:${line}: imports ${specifier}`),
    ),
  );
});

/** Files in pure folders that may be asynchronous, with the reason. All other rules for pure folders apply to them. */
const ASYNC_IN_PURE = new Map([
  ["master/db/master-db.ts", "implements the engine's snapshot methods, whose signatures are asynchronous"],
  ["shared/scheduling/sliced.ts", "declares the type of an asynchronous step"],
]);

test("gRPC channels are made by GrpcClient, which avoids proxies and ends its sockets", () => {
  assert.ok(product.some((path) => read(path).includes("new GrpcClient(")));
  none(product.filter((path) => read(path).includes("new Client(")));
});

test("pure folders are synchronous and use no clock, randomness or console", () => {
  const asynchronous = /\b(async|await|Promise)\b/;
  const banned =
    /\b(setTimeout|setInterval|setImmediate|queueMicrotask|console|process|Buffer|Date|Math\.random|performance)\b/;
  none(
    product
      .filter((path) => PURE_CODE.some((prefix) => path.startsWith(prefix)))
      .flatMap((path) => {
        const code = codeOnly(read(path));
        const waits = ASYNC_IN_PURE.has(path) ? [] : findLines(path, code, asynchronous, "not synchronous");
        return [...waits, ...findLines(path, code, banned, "not pure")];
      }),
  );
});

test("the linter restricts the globals of all pure code", () => {
  const [restricted] = JSON.parse(read("biome.json")).overrides;
  assert.deepEqual(
    restricted.includes,
    PURE_CODE.map((prefix) => (prefix.endsWith("/") ? `${prefix}**` : prefix)),
  );
});

/** Files that may use real time, with the reason. All other code gets time, timers and random numbers from its Env. */
const REAL_TIME = new Map([
  ["shared/env/plain-env.ts", "is the real environment"],
  ["master/loop/cron.ts", "converts given times to the local time zone"],
  ["shared/objects/json.ts", "makes the Dates of values, from given times"],
  ["shared/objects/value.ts", "makes the Dates of values, from given times"],
  ["nodehost/lmdb/check-process.ts", "waits for a real child process"],
  ["nodehost/lmdb/page-cache-warmer.ts", "samples the page faults of a real process"],
  ["nodehost/lmdb/live-reader.ts", "is a child process that reads a real disk"],
  ["shared/wire/channel.ts", "waits for real connections"],
  ["shared/wire/grpc.ts", "deadlines of grpc-js are wall-clock times"],
  ["shared/access/grpc-client.ts", "runs in applications, over real connections"],
  ["shared/client/masters/master-link.ts", "runs in applications, over real connections"],
  ["shared/client/objects/find-wait.ts", "runs in applications, over real connections"],
  ["shared/client/objects/page-window.ts", "runs in applications, over real connections"],
  ["shared/client/masters/call-sender.ts", "runs in applications, over real connections"],
  ["shared/client/masters/views.ts", "writes the time for people"],
  ["nodehost/grpc/grpc-service.ts", "closes real connections"],
  ["nodehost/datadir/host-dir.ts", "writes the time for people"],
  ["nodehost/instances/start-instances.ts", "keeps the process alive between restarts"],
  ["deploy/server/single.ts", "keeps the process alive while no socket does"],
  ["master/outages/outage-text.ts", "formats recorded times"],
  ["nodehost/rsm/machine-driver.ts", "catches machines that use clock or chance"],
  ["nodehost/objects/releases/made-up.ts", "observes whether initial or migrate uses clock or chance"],
]);

test("only the Env uses time, timers and randomness", () => {
  const banned = /\bDate\.now\b|\bnew Date\b|\bperformance\.now\b|\bset(Timeout|Interval)\b|\bMath\.random\b/;
  const free = (path: string) =>
    REAL_TIME.has(path) || /^(deploy\/cli|shared\/client\/web\/(browser|react))\//.test(path);
  none(
    product.filter((path) => !free(path)).flatMap((path) => findLines(path, codeOnly(read(path)), banned, "use Env")),
  );
});

test("P51: hosts do not depend on the wall clock; masters use it for maintenance times and displayed times", () => {
  const asks = /\bwallClockMs\b/;
  const places = product.filter((path) => asks.test(codeOnly(read(path))));
  assert.ok(places.length > 0);
  // An export contains its date, certificates expire, and hosts agree on a time (host-clock.ts). Test kits
  // supply a clock. The check of the data keeps its interval across restarts. The marks of the change feed are times of day.
  const may =
    /^(shared\/(env|access\/tls|client\/masters)\/|shared\/client\/(objects\/keyspace-client|shards\/shard-registry)\.ts$|master\/|nodehost\/.*\/(exporter|host-clock|periodic-data-check)\.ts$|nodehost\/testkit\/)/;
  none(places.filter((path) => !may.test(path)).map((path) => `${path}: asks for the wall clock`));
});

/** Files with a cache on whose state no result depends, with what it saves. */
const CACHES = new Map([
  ["master/db/state/shard-limits.ts", "saves computing the shares of all keyspaces for each listed shard"],
  [
    "nodehost/objects/state/values/layered.ts",
    "saves listing and copying the entries of a large value, which never changes",
  ],
  ["nodehost/objects/feed/feed-formats.ts", "saves computing the checksum of a definition"],
  ["nodehost/objects/releases/declarations.ts", "saves computing the checksum of a definition's indexes"],
  ["nodehost/objects/releases/initial-fields.ts", "saves sampling a definition's initial"],
  ["nodehost/objects/releases/release.ts", "saves searching a shard for the rows of a dropped collection"],
  ["nodehost/objects/releases/visible-states.ts", "saves comparing a definition with a shard's record of releases"],
  ["shared/objects/value-kinds.ts", "saves calling a trap for each key of a proxy"],
  ["nodehost/objects/state/formats/field-paths.ts", "saves parsing the name of a nested field"],
  ["nodehost/objects/releases/row-migration.ts", "saves sampling a migrate function for each row"],
]);

test("only quorum.ts calculates a majority of votes", () => {
  const count = String.raw`(\bvotes|[vV]oters|[wW]itnesses|totalVotes\(\w+\))(\.(size|length))?`;
  const halved = String.raw`${count}( - 1\))? (% 2|/ 2|\* 2)\b|\b2 \* [\w.]+ [<>]=? [\w.]*${count}`;
  const added = String.raw`voters\.size \+ [\w.]*witnesses\.size`;
  const others = product.filter((path) => path !== "shared/types/quorum.ts");
  none(
    others.flatMap((path) => findLines(path, codeOnly(read(path)), new RegExp(`${halved}|${added}`), "counts votes")),
  );
});

test("modules have no mutable state", () => {
  const banned = /^(export )?((let|var) |const \w+ = new (Map|Set|WeakMap|WeakSet)\b|const \w+(: \w+\[\])? = \[\];)/;
  const checked = product.filter((path) => !CACHES.has(path));
  none(checked.flatMap((path) => findLines(path, read(path), banned, "mutable state of a module")));
});

test("no source silences the compiler or uses EventEmitter", () => {
  none(
    ts
      .filter((path) => !path.startsWith("test/repo/"))
      .flatMap((path) => [
        ...findLines(path, read(path), /@ts-nocheck/, "silences the compiler"),
        ...findLines(path, codeOnly(read(path)), /\bEventEmitter\b/, "use listeners or async iterators"),
      ]),
  );
});

test("only the gate, the state machine and the code of splits ask whether a shard is frozen or retired", () => {
  const mayAsk = /\/(state\/|admission\/gate\.ts|splits\/split[\w-]*\.ts)/;
  const question = /\.isFrozen\b|(?<!\.)\b(isRetiredBySplit|shardLifecycleStateOf)\(|\bSplitPhase\b/;
  none(
    product
      .filter((path) => path.startsWith("nodehost/objects/") && !mayAsk.test(path))
      .flatMap((path) => findLines(path, codeOnly(read(path)), question, "ask admission/gate.ts")),
  );
});

test("no file names a machine-specific path, or a document outside of the repository", () => {
  const words = [
    ["", "work", ""],
    ["", "home", ""],
    ["", "root", ""],
    ["", "tmp", "brief"],
  ].map((parts) => parts.join("/"));
  const documents = ["DESIGN", "TOOLCHAIN"].map((name) => `${name}\\.md`);
  const pattern = new RegExp([...words.map((word) => `(?<![\\w.*-])${word}`), ...documents].join("|"));
  none(textFiles().flatMap((path) => findLines(path, read(path), pattern, "names this machine")));
});

test("tests are not focused with only, and are skipped only with a reason", () => {
  none(
    ts
      .filter(isTest)
      .flatMap((path) => [
        ...findLines(
          path,
          codeOnly(read(path)),
          /\b(test|it|describe)\.(only|todo)\b|\bonly: true\b/,
          "narrows the run",
        ),
        ...findLines(
          path,
          codeOnly(read(path)),
          /\bskip: true\b|\b(test|it|describe)\.skip\b/,
          "skip without a reason",
        ),
      ]),
  );
});
