/** The child process of walk.ts for an LMDB whose records have no checker. */
import { runLmdbWalk } from "./walk-reader.js";

await runLmdbWalk();
