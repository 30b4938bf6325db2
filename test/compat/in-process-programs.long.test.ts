/** Programs written for a release print the same output with the current build. */
import { testPrograms } from "./run-program.js";

testPrograms("quick");
