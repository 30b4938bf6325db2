/**
 * The entry point with which `drumline dev` starts its processes. It runs the `drumline` command. In a host process, it
 * also records which source files are loaded.
 */
import { appendFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { trackLoadedFiles } from "./dev/loaded-files.js";
import { LOADED_FILES_LOG_NAME, SOURCE_FILES_POLL_MS } from "./dev/source-watcher.js";
import { roleOf, startUp } from "./process/start-up.js";

startUp(roleOf(process.argv.slice(2)));
if (process.argv[2] === "nodehost") {
  const list = join(dirname(process.argv[process.argv.indexOf("--config") + 1] ?? ""), LOADED_FILES_LOG_NAME);
  const takeFiles = trackLoadedFiles();
  setInterval(() => {
    for (const file of takeFiles()) appendFileSync(list, `${JSON.stringify(file)}\n`);
  }, SOURCE_FILES_POLL_MS).unref();
}
await import("./main.js");
