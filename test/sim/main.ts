/** `npm run sim -- [NAME] …`: the command line of all simulators. Without a name, `core` runs. */
import { runSubcommand } from "../command.js";

const SIMULATORS = {
  core: "./raft/main.js",
  hosts: "./hosts/main.js",
  objects: "./hosts/objects-main.js",
  system: "./system/main.js",
  "system-splits": "./system/splits-main.js",
  "system-machine-splits": "./system/machine-splits-main.js",
  "system-lasting": "./system/lasting-main.js",
  "system-moves": "./system/moves-main.js",
  "system-load": "./system/load-main.js",
  "system-ordinary": "./system/ordinary-main.js",
  "system-overload": "./system/overload-main.js",
  "load-figures": "./system/load-figures-main.js",
  balance: "./planner/balance-main.js",
  golden: "./golden/main.js",
  worlds: "./exhaustive/main.js",
  soak: "./soak/main.js",
};

await runSubcommand(SIMULATORS, import.meta.url);
