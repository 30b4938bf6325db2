/** Command line of the seeded runs of masters and hosts with permanent faults: `npm run sim -- system-lasting …`. */
import { systemMain } from "./command.js";
import { LASTING_EVENTS } from "./lasting.js";

const about = "Masters and hosts on virtual time, with faults that never end";
process.exitCode = await systemMain("system-lasting", about, () => ({ isLasting: true }), LASTING_EVENTS);
