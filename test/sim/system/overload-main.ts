/** `npm run sim -- system-overload …` */
import { measureOverload } from "./load-oracle.js";
import { drawOverload } from "./load-workloads.js";
import { workloadMain } from "./workload-command.js";

process.exitCode = await workloadMain(
  { name: "system-overload", about: "Workloads beyond the capacity of one resource, on virtual time" },
  (seed) => measureOverload(seed, drawOverload(seed)),
);
