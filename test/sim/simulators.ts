/**
 * `npm run sim -- [core|hosts|objects|system|system-splits|system-lasting|system-load] …`: the command line of all simulators.
 * The first word chooses one; without it, `core` runs.
 */
const SIMULATORS: Readonly<Record<string, () => Promise<unknown>>> = {
  core: () => import("./main.js"),
  hosts: () => import("../hosts/main.js"),
  objects: () => import("../hosts/objects-main.js"),
  system: () => import("../system-sim/main.js"),
  "system-splits": () => import("../system-sim/splits-main.js"),
  "system-lasting": () => import("../system-sim/lasting-main.js"),
  "system-load": () => import("../system-sim/load-main.js"),
};

const chosen = SIMULATORS[process.argv[2] ?? ""];
if (chosen !== undefined) process.argv.splice(2, 1);
await (chosen ?? SIMULATORS["core"])?.();
