/**
 * Loads a module of objects in a worker thread, which has its own module cache. So every change of the file and of the
 * files that it imports is seen, and an error stays in the thread.
 */
import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";
import { detailOf, type ErrorCode, errorText, isOpError, OpError } from "../../../shared/errors.js";
import { loadApps } from "../process/apps.js";
import { type LoadedFile, trackLoadedFiles, versionOf } from "./loaded-files.js";

export interface CheckedModule {
  /** Name of the app. */
  readonly app: string;
  readonly files: readonly LoadedFile[];
}

/** Result of the thread. An OpError would lose its code on the way. */
type Found = CheckedModule | { readonly code: ErrorCode; readonly detail: string };

/** Rejects with the reason why hosts could not load the module. */
export async function checkModule(path: string): Promise<CheckedModule> {
  const worker = new Worker(new URL(import.meta.url), { workerData: path });
  try {
    const found = await new Promise<Found>((resolve, reject) => {
      const fail = (why: string): void => reject(new OpError("DL_ERR_APP_INVALID", `${path} ${why}`));
      worker.once("message", resolve);
      worker.once("error", (error) => fail(`cannot be loaded: ${errorText(error)}`));
      worker.once("exit", () => fail("ends its process"));
    });
    if ("code" in found) throw new OpError(found.code, found.detail || undefined);
    return found;
  } finally {
    await worker.terminate();
  }
}

async function check(path: string): Promise<Found> {
  // The path may be a link, which the loader would only report by its target.
  const given: LoadedFile = [path, versionOf(path)];
  const takeFiles = trackLoadedFiles();
  try {
    const [app] = await loadApps([path]);
    return { app: app?.name ?? "", files: [given, ...takeFiles()] };
  } catch (error) {
    return isOpError(error) ? { code: error.code, detail: detailOf(error) } : { code: "DL_ERR_INTERNAL", detail: "" };
  }
}

if (!isMainThread && typeof workerData === "string") parentPort?.postMessage(await check(workerData));
