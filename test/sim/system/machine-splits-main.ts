/** Command line of the seeded runs that split a custom state machine: `npm run sim -- system-machine-splits …`. */
import { systemMain } from "./command.js";
import { machineKeyspaceOptions } from "./options.js";

process.exitCode = await systemMain(
  "system-machine-splits",
  "Masters and hosts split a custom state machine on virtual time",
  machineKeyspaceOptions,
);
