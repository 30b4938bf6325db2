/**
 * The sweep of failing disks from the command line, with every n:
 *   npm run chaos -- io-sweep [--only word] [--quick]
 */
import { command, read } from "../../command.js";
import { CASES } from "./cases.js";
import { sweep } from "./sweep.js";

interface Flags {
  readonly only: string;
  readonly quick: boolean;
}

const { only, quick } = read<Flags>(
  command(
    "chaos -- io-sweep",
    "A disk that fails at its n-th operation beneath every call; code 1 if something was wrong",
  )
    .option("--only <word>", "only calls whose name contains it", "")
    .option("--quick", "not every n, as npm run test:long does", false),
);
let failed = 0;
for (const one of CASES.filter(({ name }) => name.includes(only))) {
  const { met, ended, problems } = await sweep(one, quick ? 3 : Number.POSITIVE_INFINITY);
  const ends = [...ended].map(([code, count]) => `${code} ${count}`).join(", ");
  process.stdout.write(`${one.name}: ${met} points (${ends})${problems.length === 0 ? "" : ": FAILED"}\n`);
  for (const problem of problems) process.stdout.write(`  ${problem}\n`);
  failed += problems.length;
}
process.exitCode = failed === 0 ? 0 : 1;
