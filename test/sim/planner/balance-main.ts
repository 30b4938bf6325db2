/** Command line of the seeded runs that check balancing: `npm run sim -- balance …`. */
import { clusterMain } from "../seeds/cluster-command.js";
import { OPERATION_NAMES } from "./balance-operations.js";
import { balanceRun, OPERATIONS_PER_RUN } from "./balance-run.js";

process.exitCode = await clusterMain({
  name: "balance",
  about: "The planner on random clusters and ordinary operations, checked by an oracle for balance",
  faults: OPERATION_NAMES,
  steps: { unit: "operations", normal: OPERATIONS_PER_RUN },
  run: async (spec) => balanceRun(spec),
});
