/** The child process that checks the records of a DiskStore (nodehost/lmdb/open-checked.ts). */

import { runLmdbCheckProgram } from "../../lmdb/index.js";
import { StoreChecker } from "./store-checker.js";

await runLmdbCheckProgram(() => new StoreChecker());
