/**
 * Says which test files each npm script runs, and in which order.
 *
 *   test          the quick files
 *   test:more     the other files that have no suffix
 *   test:sim      the simulators with their long volume
 *   test:long     x.long.test.ts, and the other files below test/ that have a long volume
 *   test:root     x.root.test.ts: need root, strace or network namespaces
 *   test:package  x.registry.test.ts: need the npm registry
 *   test:manual   x.manual.test.ts: not part of CI
 *   test:node     the files whose result depends on the version of Node
 *
 * `suiteOf` gives each file one suite, so none is left out. Only the files of test:node, and the three simulators of
 * which `npm test` runs the first seeds, are in a second one.
 *
 * An entry of a list below is the beginning of a path. An entry that matches no file fails every run, because a file
 * that was renamed would otherwise change its suite unnoticed.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Failure, listFiles, root } from "../../deploy/build/build.mjs";

/** What a developer waits for, apart from `NOT_QUICK`. It must take less than two minutes on two cores. */
const QUICK = [
  "shared/client/",
  "shared/codec/",
  "shared/config/",
  "shared/env/",
  "shared/objects/",
  "shared/patches/",
  "shared/raft/",
  "shared/registry/",
  "shared/web/",
  "nodehost/objects/",
  "nodehost/raft/",
  "nodehost/testkit/test-objects.test.ts",
  "master/db/",
  "master/detect/",
  "deploy/",
  "test/drafts/",
  "test/e2e/repair.e2e.test.ts",
  "test/golden/",
  "test/hosts/seeds.test.ts",
  "test/sim/regress.test.ts",
  "test/system-sim/smoke-1.test.ts",
  "test/tidy/docs.test.ts",
  "test/tidy/errors.test.ts",
  "test/tidy/tidy.test.ts",
];

/** Files in the quick folders that take about five seconds or more, and are left to test:more. */
const NOT_QUICK = [
  "shared/client/cut-off.test.ts",
  "shared/client/masters/master-client.test.ts",
  "shared/client/objects/page-route.test.ts",
  "shared/client/shards/find-shards.test.ts",
  "shared/web/gateway/limits.test.ts",
  "nodehost/objects/admin/",
  "nodehost/objects/data-model.test.ts",
  "nodehost/objects/http/",
  "nodehost/objects/run/backpressure.test.ts",
  "nodehost/objects/run/crash-guard.test.ts",
  "nodehost/objects/run/heap-budgets.test.ts",
  "nodehost/objects/tasks/shard-clock.test.ts",
  "nodehost/raft/log/exhaustive.test.ts",
  "nodehost/raft/worlds.test.ts",
  "deploy/cli/admin/data.test.ts",
  "deploy/cli/admin/master-admin.test.ts",
  "deploy/cli/admin/orders.test.ts",
  "deploy/cli/backup/",
  "deploy/cli/cli.test.ts",
  "deploy/cli/cluster/orders.test.ts",
  "deploy/cli/dev/check-module.test.ts",
  "deploy/cli/dev/source-files.test.ts",
  "deploy/cli/local/certificates.test.ts",
  "deploy/cli/object/inspect.test.ts",
  "deploy/cli/object/transfer.test.ts",
  "deploy/cli/process/join-masters.test.ts",
  "deploy/cli/process/listen.test.ts",
  "deploy/cli/process/planner-process.test.ts",
  "deploy/cli/process/typescript.test.ts",
  "deploy/server/going-back.test.ts",
  "deploy/server/open.test.ts",
];

/** They get only the processor time that nothing else wants, so they must have no limit in real time. */
const SIMULATORS = [
  "test/api/overload.test.ts",
  "test/drafts/drafts.test.ts",
  "test/hosts/hosts.test.ts",
  "test/hosts/idle-shards.test.ts",
  "test/hosts/objects.test.ts",
  "test/hosts/seeds.test.ts",
  "test/hosts/splits.test.ts",
  "test/io/io-faults.long.test.ts",
  "test/sim/sim.test.ts",
  "test/system-sim/empty-master.test.ts",
  "test/system-sim/heaps.test.ts",
  "test/system-sim/smoke-",
  "test/system-sim/versions.test.ts",
];

/** Code that relies on parts of Node which change between its major versions. */
const NODE_DEPENDENT = [
  // Loading of modules, and errors that nobody catches
  "deploy/cli/dev/source-files.test.ts",
  "deploy/cli/process/object-module.test.ts",
  "deploy/cli/process/process-setup.test.ts",
  "deploy/cli/process/stray-errors.test.ts",
  "deploy/cli/process/typescript.test.ts",
  "deploy/cli/process/young-generation.test.ts",
  "test/tidy/package.test.ts",
  // V8: proxies, built-in types, threads, limits of heap and stack
  "nodehost/objects/run/crash-guard.test.ts",
  "nodehost/objects/run/values.test.ts",
  "nodehost/objects/run/watchdog.test.ts",
  "nodehost/objects/state/draft.test.ts",
  "nodehost/workers/",
  "shared/codec/",
  "shared/objects/",
  "shared/patches/",
  // OpenSSL, HTTP, WebSockets
  "deploy/server/http-server.test.ts",
  "nodehost/objects/http/gateway.test.ts",
  "nodehost/transport/",
  "shared/web/browser/",
  "shared/web/gateway/attach.test.ts",
  "shared/tls/",
  // libuv and native modules
  "shared/env/",
  "shared/files/",
  "shared/lmdb/",
];

/** The longest files of their suites. They start first, so that no core waits for one of them at the end. */
const FIRST = [
  "deploy/cli/admin/orders.test.ts",
  "deploy/cli/cli.test.ts",
  "nodehost/objects/run/crash-guard.test.ts",
  "test/chaos/growth.root.test.ts",
  "test/chaos/linear.long.test.ts",
  "test/chaos/lost-disk.root.test.ts",
  "test/chaos/objects.long.test.ts",
  "test/compat/programs.long.test.ts",
  "test/e2e/by-hand.long.test.ts",
  "test/e2e/demo.long.test.ts",
  "test/e2e/examples.long.test.ts",
  "test/e2e/object-limits.long.test.ts",
  "test/e2e/quorum-loss.long.test.ts",
  "test/e2e/releases.long.test.ts",
  "test/e2e/shop.long.test.ts",
  "test/e2e/splits.long.test.ts",
  "test/e2e/upgrade-objects.long.test.ts",
  "test/mutants/sample.long.test.ts",
  "test/neighbours/",
  "test/pack/",
  "test/sim/sim.test.ts",
  "test/system-sim/smoke-",
];

const SUITE_OF_SUFFIX = { long: "test:long", root: "test:root", registry: "test:package", manual: "test:manual" };

/** The import by which a file uses test/kit/volume.ts. */
const VOLUME = /^import .* from ".*\/kit\/volume\.js";$/m;

/** Number of files that run at the same time, for two cores: most tests wait for a part of their time. */
const AT_ONCE = 3;

/**
 * The groups of files that a script runs. Groups run at the same time; each starts its files in order, `atOnce` at a
 * time. Words choose the files whose path contains one of them.
 */
export function planOf(verb, words) {
  // The sources count, so that the output of a deleted test cannot run.
  const all = listFiles(["shared", "nodehost", "master", "deploy", "test"], ".test.ts");
  checkLists(all);
  const chosen = all.filter((path) =>
    words.length === 0 ? isPartOf(verb, path) : words.some((word) => path.includes(word)) && canRun(verb, path),
  );
  const files = [...chosen.filter((path) => isIn(FIRST, path)), ...chosen.filter((path) => !isIn(FIRST, path))];
  return groupsOf(verb, files).filter((group) => group.files.length > 0);
}

function groupsOf(verb, files) {
  const name = verb.replace("test:", "");
  if (verb === "test:sim") return [{ name, files, atOnce: 2, hasLongVolume: true, hasLowPriority: true }];
  if (verb === "test:long") return [{ name, files, atOnce: AT_ONCE, hasLongVolume: true }];
  if (verb === "test:manual") return [{ name, files, atOnce: 1 }];
  if (verb === "test:root" || verb === "test:package") return [{ name, files, atOnce: AT_ONCE }];
  // These mostly wait for their processes, so one of them at a time runs beside the others.
  const isE2e = (path) => isIn(["test/e2e/", "test/chaos/"], path);
  return [
    { name: "tests", files: files.filter((path) => !isE2e(path)), atOnce: AT_ONCE },
    { name: "e2e", files: files.filter(isE2e), atOnce: 1 },
  ];
}

function isPartOf(verb, path) {
  if (verb === "test") return isQuick(path);
  if (verb === "test:node") return suffixOf(path) === undefined && isIn(NODE_DEPENDENT, path);
  return suiteOf(path) === verb;
}

/** Words also reach files of other suites, so that any file can be run with either volume. */
function canRun(verb, path) {
  const suffix = suffixOf(path);
  if (verb === "test") return suffix === undefined;
  if (verb === "test:more") return suffix === undefined && !isQuick(path);
  if (verb === "test:long") return suffix === "long" || (suffix === undefined && hasVolume(path));
  return isPartOf(verb, path);
}

function suiteOf(path) {
  if (isIn(SIMULATORS, path)) return "test:sim";
  const suffix = suffixOf(path);
  if (suffix !== undefined) return SUITE_OF_SUFFIX[suffix];
  if (path.startsWith("test/") && hasVolume(path)) return "test:long";
  return isQuick(path) ? "test" : "test:more";
}

function isQuick(path) {
  return suffixOf(path) === undefined && isIn(QUICK, path) && !isIn(NOT_QUICK, path);
}

function suffixOf(path) {
  return Object.keys(SUITE_OF_SUFFIX).find((suffix) => path.endsWith(`.${suffix}.test.ts`));
}

function hasVolume(path) {
  return VOLUME.test(readFileSync(join(root, path), "utf8"));
}

function isIn(list, path) {
  return list.some((entry) => path.startsWith(entry));
}

function checkLists(paths) {
  const entries = new Set([...QUICK, ...NOT_QUICK, ...SIMULATORS, ...NODE_DEPENDENT, ...FIRST]);
  const stale = [...entries].filter((entry) => !paths.some((path) => path.startsWith(entry)));
  if (stale.length > 0) throw new Failure(`no test file matches ${stale.join(", ")}; correct test/run/suites.mjs`);
}
