/** Programs written for a release print the same with the present build. */
import { testPrograms } from "./run-program.js";

testPrograms("quick");
