/** Like in-process-programs.long.test.ts, for the programs that start processes or wait. */
import { testPrograms } from "./run-program.js";

testPrograms("long");
