/** `npm run sim -- load-figures [--only ID,…] [--rewrite]`: compares the fixed workloads with their recorded figures. */
import { writeFileSync } from "node:fs";
import { command, read } from "../../command.js";
import { FIGURES_PATH, FIXED_WORKLOADS, lineOf, readFigures } from "./load-figures.js";

const { only, rewrite } = read<{ only?: readonly string[]; rewrite: boolean }>(
  command("sim -- load-figures", "Measures the fixed workloads; exit code 1 if one differs from its recorded figures")
    .option("--only <ids>", "only these, separated by commas", (text: string) => text.split(","))
    .option("--rewrite", "record the new figures; review the difference line by line", false),
  (flags) => {
    const unknown = flags.only?.find((id) => !FIXED_WORKLOADS.some((workload) => workload.id === id));
    return unknown && `no workload is called ${unknown}`;
  },
);
const recorded = readFigures();
for (const { id, measure } of FIXED_WORKLOADS) {
  if (only?.includes(id) === false) continue;
  const measured = await measure();
  const [line, old] = [lineOf(id, measured), recorded.get(id)];
  const { problem } = measured.run.result();
  process.stdout.write(line === old ? `  ${line}\n` : `- ${old ?? id}\n+ ${line}\n`);
  if (problem !== "") process.stdout.write(`${id} FAILED: ${problem}\n`);
  if (problem !== "" || (line !== old && !rewrite)) process.exitCode = 1;
  recorded.set(id, line);
}
if (rewrite) writeFileSync(FIGURES_PATH, FIXED_WORKLOADS.map(({ id }) => `${recorded.get(id) ?? `${id}:`}\n`).join(""));
