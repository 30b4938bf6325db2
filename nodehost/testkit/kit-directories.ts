/**
 * Provides real directories for the conformance check of on-disk state machines. A crash is simulated by copying the
 * files as they are. As when a process is killed, the copy lacks the data in the process's memory, but includes the
 * unsynced data in the page cache. To test a power loss, which also loses unsynced data, the state machine needs a
 * simulated disk.
 */
import { cp, mkdir, mkdtemp } from "node:fs/promises";
import * as path from "node:path";
import { createRealFiles } from "../../shared/files/real-files.js";
import type { KitDisk } from "../rsm/index.js";

/**
 * Returns a `disk` for `checkStateMachine` that keeps its files in a real directory. The directory is created if it is
 * missing. Leftover files from earlier checks are harmless.
 */
export function kitDirectories(directory: string): KitDisk {
  const next = async (): Promise<string> => {
    await mkdir(directory, { recursive: true });
    return await mkdtemp(path.join(directory, "machine-"));
  };
  return {
    files: createRealFiles(),
    place: async () => ({ dataDir: await next() }),
    crash: async (place) => {
      const dataDir = await next();
      await cp(place.dataDir, dataDir, { recursive: true });
      return { dataDir };
    },
  };
}
