/** Command line of the seeded runs of masters and hosts: `npm run sim -- system …`. */
import { systemMain } from "./command.js";

process.exitCode = await systemMain("system", "Masters and hosts together on virtual time");
