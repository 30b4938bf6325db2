/** fast-check with the seed of the run. By default it draws a new seed each time, so the gate would not be reproducible. */
import * as fc from "fast-check";
import { FIRST_SEED } from "./volume.js";

fc.configureGlobal({ seed: FIRST_SEED });

export { fc };
