/** `npm run sim -- system-ordinary …` */
import { measureOrdinary } from "./load-oracle.js";
import { drawOrdinary } from "./load-workloads.js";
import { workloadMain } from "./workload-command.js";

process.exitCode = await workloadMain(
  { name: "system-ordinary", about: "Ordinary workloads with and without admission control, on virtual time" },
  (seed) => measureOrdinary(seed, drawOrdinary(seed)),
);
