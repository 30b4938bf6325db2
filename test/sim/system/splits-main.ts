/** Command line of the seeded runs of masters and hosts with splits: `npm run sim -- system-splits …`. */
import { systemMain } from "./command.js";
import { keyspaceOptions } from "./options.js";

process.exitCode = await systemMain("system-splits", "Masters and hosts split shards on virtual time", keyspaceOptions);
