/** Child process of walk.ts: reads a whole LMDB environment. Arguments: directory, "read" or "write". */
import { open } from "lmdb";
import { isDiskFull } from "../errors.js";
import { commitLmdb } from "./commit.js";
import { lmdbOptions } from "./options.js";

const COMMITS = 4;
const [directory = "", mode = ""] = process.argv.slice(2);
try {
  const db = open<Uint8Array, string>({ ...lmdbOptions(directory), readOnly: mode === "read" });
  let bytes = 0;
  for (const { value } of db.getRange()) for (const byte of value) bytes += byte;
  if (mode !== "read") {
    // Each commit reuses pages that earlier ones have freed.
    for (let commit = 0; commit < COMMITS; commit++) {
      const change = (): void => {
        if (commit % 2 === 0) db.putSync("~", new Uint8Array(8192).fill(bytes & 255));
        else db.removeSync("~");
      };
      await commitLmdb(directory, () => db.transaction(change)).catch((error: unknown) => {
        // A full disk is no evidence of damaged pages.
        if (!isDiskFull(error)) throw error;
      });
    }
  }
  await db.close();
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
}
