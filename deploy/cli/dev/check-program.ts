/**
 * The child process that check-module.ts starts. It loads the module named in its argument, and sends the result to its
 * parent.
 */
import { errorDetailOf, errorText, isOpError } from "../../../shared/errors.js";
import { loadApps } from "../process/apps.js";
import type { ModuleCheckResult } from "./check-module.js";
import { fileFingerprint, type LoadedFile, trackLoadedFiles } from "./loaded-files.js";

async function check(path: string): Promise<ModuleCheckResult> {
  // Record the given path too. It may be a symbolic link, for which the loader reports only the target.
  const given: LoadedFile = [path, fileFingerprint(path)];
  const takeFiles = trackLoadedFiles();
  try {
    const [app] = await loadApps([path]);
    return { app: app?.name ?? "", files: [given, ...takeFiles()] };
  } catch (error) {
    if (isOpError(error)) return { code: error.code, detail: errorDetailOf(error) };
    return { code: "DL_ERR_APP_INVALID", detail: `${path} cannot be loaded: ${errorText(error)}` };
  }
}

process.once("disconnect", () => process.exit(1)).channel?.unref();
process.send?.(await check(process.argv[2] ?? ""));
