/**
 * Says which test files each npm script runs, and in which order.
 *
 * The gate, `.ci/run`, has the quick volume and fixed seeds:
 *   test            the quick files
 *   test:more       the other unit tests, and the files of `GATE`
 *
 * The full run adds these parts:
 *   test:more       again, with the machine's Node; the gate runs it with Node 24
 *   test:scenarios  the other files below test/ that have no suffix
 *   test:sim        the simulators, with their long volume
 *   test:volume     the other files without a suffix that have a long volume or take the seed of the run
 *   test:e2e        x.long.test.ts in test/e2e
 *   test:long       the other x.long.test.ts
 *   test:root       x.root.test.ts: need root, strace or network namespaces
 *   test:package    x.registry.test.ts: need the npm registry
 *   test:node       the files whose result depends on the version of Node
 *
 * Neither runs test:manual, x.manual.test.ts. test/tidy/suites.test.ts checks that no other file is left out.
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
  "shared/input/",
  "shared/objects/",
  "shared/patches/",
  "shared/raft/",
  "shared/registry/",
  "shared/sorted-keys.test.ts",
  "shared/text/",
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
  "test/tidy/docs.test.ts",
  "test/tidy/errors.test.ts",
  "test/tidy/tidy.test.ts",
];

/** Files in the quick folders that take about five seconds or more, and are left to test:more. */
const NOT_QUICK = [
  "shared/client/cut-off.test.ts",
  "shared/client/masters/master-client.test.ts",
  "shared/client/objects/object-options.test.ts",
  "shared/client/shards/find-shards.test.ts",
  "shared/patches/patches.test.ts",
  "shared/web/gateway/attach.test.ts",
  "shared/web/gateway/limits.test.ts",
  "shared/web/gateway/rights.test.ts",
  "nodehost/objects/admin/",
  "nodehost/objects/data-model.test.ts",
  "nodehost/objects/http/",
  "nodehost/objects/run/backpressure.test.ts",
  "nodehost/objects/run/crash-guard.test.ts",
  "nodehost/objects/run/heap-budgets.test.ts",
  "nodehost/objects/state/disk-machine.test.ts",
  "nodehost/objects/tasks/expirer.test.ts",
  "nodehost/objects/tasks/shard-clock.test.ts",
  "nodehost/raft/log/exhaustive.test.ts",
  "nodehost/raft/worlds.test.ts",
  "deploy/cli/admin/master-admin.test.ts",
  "deploy/cli/backup/",
  "deploy/cli/cli.test.ts",
  "deploy/cli/cluster/orders.test.ts",
  "deploy/cli/dev/check-module.test.ts",
  "deploy/cli/dev/source-files.test.ts",
  "deploy/cli/local/certificates.test.ts",
  "deploy/cli/object/archive/archive.test.ts",
  "deploy/cli/object/inspect.test.ts",
  "deploy/cli/process/join-masters.test.ts",
  "deploy/cli/process/listen.test.ts",
  "deploy/cli/process/planner-process.test.ts",
  "deploy/cli/process/typescript.test.ts",
  "deploy/cli/process/young-generation.test.ts",
  "deploy/server/change-log.test.ts",
  "deploy/server/going-back.test.ts",
  "deploy/server/open",
  "deploy/server/own-host.test.ts",
  "deploy/server/reuse.test.ts",
];

/** The files below test/ that the gate runs besides the quick ones. The unit tests of the product all belong to it. */
const GATE = [
  // The first seeds of the simulators, and the files that planted bugs name
  "test/hosts/catching-up.test.ts",
  "test/hosts/heaps.test.ts",
  "test/hosts/objects.test.ts",
  "test/hosts/sick-host.test.ts",
  "test/mutants/bank.test.ts",
  "test/mutants/named-seeds.test.ts",
  "test/sim/sim.test.ts",
  "test/storage/power-sweep.test.ts",
  "test/system-sim/empty-master.test.ts",
  "test/system-sim/heaps.test.ts",
  "test/system-sim/lasting.test.ts",
  "test/system-sim/sick-host.test.ts",
  "test/system-sim/silent-hosts.test.ts",
  "test/system-sim/smoke-1.test.ts",
  "test/system-sim/splits.test.ts",
  "test/system-sim/versions.test.ts",
  "test/system-sim/wrong-clocks.test.ts",
  // The work for a call
  "test/bench/count/",
  // What releases stored and offered
  "test/compat/forms.test.ts",
  "test/compat/old-machine.test.ts",
  "test/compat/recorded",
  "test/compat/surface.test.ts",
  "test/e2e/rolling-upgrade.e2e.test.ts",
  // The package, and its generated pages
  "test/api/report.test.ts",
  "test/pack/pack.test.ts",
  "test/tidy/",
];

/** They start a cluster of real processes, and mostly wait for it. One of them at a time runs beside the other files. */
const CLUSTERS = [
  "deploy/cli/admin/data.long.test.ts",
  "deploy/cli/admin/master-admin.test.ts",
  "deploy/cli/admin/orders.long.test.ts",
  "deploy/cli/cli.test.ts",
  "deploy/cli/local/cluster-life.test.ts",
  "deploy/cli/process/planner-process.test.ts",
  // These have fixed addresses, so they would wait for each other.
  "test/compat/recorded",
  "test/e2e/",
  "test/pack/pack.test.ts",
];

/**
 * The files of each of these folders share one process, unless words choose them or the volume is long. Loading and
 * optimizing the same code for each file would take longer than most of their tests. Their code is pure, so one file
 * cannot disturb another. They must declare their tests themselves, and no hooks such as `after` outside of a suite.
 */
const TOGETHER = ["master/db/", "master/detect/", "master/plan/", "nodehost/raft/"];

/** The files of test:sim. */
const SIMULATORS = [
  "test/hosts/new-objects.long.test.ts",
  "test/hosts/objects.test.ts",
  "test/hosts/seeds.test.ts",
  "test/sim/sim.test.ts",
  "test/system-sim/lasting.test.ts",
  "test/system-sim/smoke-",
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
  "shared/input/",
  "shared/objects/",
  "shared/patches/",
  "shared/text/",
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

/** Node 20 has no node:sqlite, so its suites leave these files out. The gate runs them with Node 24. */
const NEED_SQLITE = ["examples/mirror/"];

/** The longest files of their suites. They start first, so that no core waits for one of them at the end. */
const FIRST = [
  "deploy/cli/admin/orders.long.test.ts",
  "deploy/cli/cli.test.ts",
  "master/plan/",
  "nodehost/objects/run/crash-guard.test.ts",
  "nodehost/raft/",
  "test/chaos/growth.root.test.ts",
  "test/chaos/linear.long.test.ts",
  "test/chaos/lost-disk.root.test.ts",
  "test/chaos/objects.long.test.ts",
  "test/compat/programs.long.test.ts",
  "test/e2e/demo.long.test.ts",
  "test/e2e/examples.long.test.ts",
  "test/e2e/object-limits.long.test.ts",
  "test/e2e/quorum-loss.long.test.ts",
  "test/e2e/releases.long.test.ts",
  "test/e2e/shop.long.test.ts",
  "test/e2e/splits.long.test.ts",
  "test/e2e/upgrade-objects.long.test.ts",
  "test/hosts/objects.test.ts",
  "test/mutants/named-seeds.test.ts",
  "test/mutants/sample.long.test.ts",
  "test/neighbours/",
  "test/pack/",
  "test/sim/sim.test.ts",
  "test/system-sim/",
];

/**
 * They need both cores: for answers within the default timeout, to restart a host within `downAfter`, to end a split
 * before the masters abort it, or to get no warning of a slow call. So they run after all other files.
 */
const ALONE = [
  "test/e2e/by-hand.long.test.ts",
  "test/e2e/large-writes.long.test.ts",
  "test/e2e/lasting.long.test.ts",
  "test/e2e/mixed-heaps.long.test.ts",
];

const SUFFIXES = ["long", "root", "registry", "manual"];

/** The imports by which a file gets its volume or its seeds from the run. */
const VOLUME = /^import .* from ".*\/kit\/(volume|fast-check)\.js";$/m;

/** Number of files that run at the same time, for two cores: most tests wait for a part of their time. */
const AT_ONCE = 3;
/** Many files of test:more wait for hosts in real time, so three of them would leave a core idle. */
const AT_ONCE_IN_MORE = 4;

/** `has` selects the files of a suite. Words choose among those of `reaches`, so any file can be run with either volume. */
const SUITES = {
  test: { has: isQuick, reaches: isPlain },
  "test:more": { has: (path) => isInGate(path) && !isQuick(path), besideClusters: AT_ONCE_IN_MORE },
  "test:scenarios": { has: (path) => isPlain(path) && !isInGate(path) && !hasVolume(path) },
  "test:sim": { has: (path) => isIn(SIMULATORS, path), hasLongVolume: true, atOnce: 2 },
  "test:volume": { has: (path) => isPlain(path) && hasVolume(path) && !isIn(SIMULATORS, path), hasLongVolume: true },
  "test:e2e": { has: (path) => isLong(path) && isIn(CLUSTERS, path), hasLongVolume: true, atOnce: AT_ONCE },
  "test:long": {
    has: (path) => isLong(path) && !isIn(CLUSTERS, path) && !isIn(SIMULATORS, path),
    reaches: (path) => isLong(path) || (isPlain(path) && hasVolume(path)),
    hasLongVolume: true,
    atOnce: AT_ONCE,
  },
  "test:root": { has: (path) => suffixOf(path) === "root", atOnce: AT_ONCE },
  "test:package": { has: (path) => suffixOf(path) === "registry", atOnce: AT_ONCE },
  "test:node": { has: (path) => isPlain(path) && isIn(NODE_DEPENDENT, path) },
  "test:manual": { has: (path) => suffixOf(path) === "manual", atOnce: 1 },
};

/**
 * The groups of files that a script runs. Groups run at the same time, unless `isAlone`; each starts its files in order,
 * `atOnce` at a time. `processes` has the files of each process. Words choose the files whose path contains one of them.
 * `major` is the version of the Node that runs them.
 */
export function planOf(verb, words, major = 24) {
  const { has, reaches = has, hasLongVolume = false, atOnce, besideClusters = AT_ONCE } = SUITES[verb];
  // The sources count, so that the output of a deleted test cannot run.
  const all = listFiles(["shared", "nodehost", "master", "deploy", "examples", "test"], ".test.ts");
  checkLists(all);
  const canRun = (path) => major > 20 || !isIn(NEED_SQLITE, path);
  const chosen = all.filter((path) =>
    words.length === 0 ? has(path) && canRun(path) : words.some((word) => path.includes(word)) && reaches(path),
  );
  const files = [...chosen.filter((path) => isIn(FIRST, path)), ...chosen.filter((path) => !isIn(FIRST, path))];
  const groups =
    atOnce === undefined
      ? [
          { name: "tests", files: files.filter((path) => !isIn(CLUSTERS, path)), atOnce: besideClusters },
          { name: "clusters", files: files.filter((path) => isIn(CLUSTERS, path)), atOnce: 1 },
        ]
      : [
          { name: verb.replace("test:", ""), files: files.filter((path) => !isIn(ALONE, path)), atOnce },
          { name: "alone", files: files.filter((path) => isIn(ALONE, path)), atOnce: 1, isAlone: true },
        ];
  const together = words.length === 0 && !hasLongVolume ? TOGETHER : [];
  return groups
    .filter((group) => group.files.length > 0)
    .map((group) => ({ ...group, processes: processesOf(group.files, together), hasLongVolume }));
}

function processesOf(files, together) {
  const processes = new Map();
  for (const path of files) {
    const key = together.find((folder) => path.startsWith(folder)) ?? path;
    processes.set(key, [...(processes.get(key) ?? []), path]);
  }
  return [...processes.values()];
}

function isInGate(path) {
  return isQuick(path) || (isPlain(path) && (!path.startsWith("test/") || isIn(GATE, path)));
}

function isQuick(path) {
  return isPlain(path) && isIn(QUICK, path) && !isIn(NOT_QUICK, path);
}

function isPlain(path) {
  return suffixOf(path) === undefined;
}

function isLong(path) {
  return suffixOf(path) === "long";
}

function suffixOf(path) {
  return SUFFIXES.find((suffix) => path.endsWith(`.${suffix}.test.ts`));
}

function hasVolume(path) {
  return VOLUME.test(readFileSync(join(root, path), "utf8"));
}

function isIn(list, path) {
  return list.some((entry) => path.startsWith(entry));
}

function checkLists(paths) {
  const entries = new Set(
    [QUICK, NOT_QUICK, GATE, CLUSTERS, TOGETHER, SIMULATORS, NODE_DEPENDENT, NEED_SQLITE, FIRST, ALONE].flat(),
  );
  const stale = [...entries].filter((entry) => !paths.some((path) => path.startsWith(entry)));
  if (stale.length > 0) throw new Failure(`no test file matches ${stale.join(", ")}; correct test/run/suites.mjs`);
}
