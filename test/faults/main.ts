/** `npm run chaos -- [NAME] …`: the command line of all fault injection. Without a name, `processes` runs. */
import { runSubcommand } from "../command.js";

const PROGRAMS = {
  processes: "./processes/main.js",
  "crash-sweep": "./processes/crash-sweep.js",
  "power-sweep": "./disk/power-sweep.js",
  "io-sweep": "./io/main.js",
  leaks: "./leaks/main.js",
};

await runSubcommand(PROGRAMS, import.meta.url);
