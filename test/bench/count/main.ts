/** `npm run bench -- count`: the work for one call on simulated time. See "Counting" in test/bench/README.md. */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { command, read } from "../../command.js";
import { aligned } from "../accounts/report.js";
import { commit } from "../programs.js";
import type { Counts } from "./deployment.js";
import { WORKLOADS, type Workload } from "./workloads.js";

const IDS = WORKLOADS.map(({ id }) => id);
const COLUMNS = ["turns", "messages", "sends", "flushes", "timers"] as const;
const SCRIPT = fileURLToPath(new URL("process.js", import.meta.url));
/** V8 must not decide anything by the clock or by chance, nor work in other threads. */
const REPEATABLE = [
  "--predictable",
  "--hash-seed=1",
  "--random-seed=1",
  "--no-memory-reducer",
  "--no-flush-bytecode",
  "--no-incremental-marking",
  "--min-semi-space-size=16",
  "--max-semi-space-size=16",
  "--expose-gc",
];

const flags = read<{ readonly rows: string[]; readonly instructions: boolean }>(
  command("bench -- count", "Instructions, turns, messages, writes and timers for each call, on simulated time")
    .option("--rows <ids>", "only these workloads", (text) => text.split(","), IDS)
    .option("--no-instructions", "take seconds instead of minutes, and need no valgrind"),
  ({ rows, instructions }) => {
    if (!rows.every((id) => IDS.includes(id))) return `--rows takes some of ${IDS.join(", ")}`;
    const isMissing = instructions && spawnSync("valgrind", ["--version"]).status !== 0;
    return isMissing ? "valgrind is not installed: install it, or add --no-instructions" : undefined;
  },
);

function rowOf({ id, calls }: Workload): string[] {
  const directory = mkdtempSync(join(tmpdir(), "drumline-count-"));
  const file = join(directory, "callgrind.out");
  const callgrind = ["-q", "--tool=callgrind", "--instr-atstart=no", `--callgrind-out-file=${file}`];
  const node = [...REPEATABLE, SCRIPT, id];
  try {
    const output = flags.instructions
      ? execFileSync("valgrind", [...callgrind, process.execPath, ...node, "callgrind"], { encoding: "utf8" })
      : execFileSync(process.execPath, node, { encoding: "utf8" });
    const counts: Counts = JSON.parse(output);
    const total = flags.instructions ? /^totals: (\d+)/m.exec(readFileSync(file, "utf8"))?.[1] : undefined;
    const instructions = total === undefined ? "" : Math.round(Number(total) / calls).toLocaleString("en-US");
    return [id, instructions, ...COLUMNS.map((name) => counts[name].toPrecision(3))];
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

console.log(`commit ${commit()}, Node ${process.versions.node}; for each call, in three hosts and the client`);
console.log(
  aligned([["row", "instructions", ...COLUMNS], ...WORKLOADS.filter(({ id }) => flags.rows.includes(id)).map(rowOf)]),
);
