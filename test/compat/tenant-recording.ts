/**
 * The layout of `<release>/tenants/`, which record-tenants.ts writes and recorded-tenants.long.test.ts opens. Its tarball
 * has `data/`, the directory of `serve`, and `backup/`, a backup of the keyspace `acme` alone.
 *
 * The keyspace `acme` has limits, and was replaced from that backup, so its former shards are sealed. The `kv` shard
 * `pairs` has a limit too, and batches of a session, in a snapshot and in the log entries after it.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "../kit/wait.js";
import { type Build, exportUrl } from "./build.js";

export const ACME_LIMITS = { maxBytes: 20_000_000, maxCallsPerSecond: 5_000 };
/** The key `log` of the shard `pairs` was appended to this often before the snapshot, and as often after it. */
export const APPENDS = 50;

export interface Settings {
  change(limit: number): Promise<void>;
  forget(): Promise<void>;
  read(): Promise<unknown>;
}

/** Starts `serve` of the build in `home` on `data/` in the build's working directory, which is `top`. */
export async function startServe(build: Build, { home, top }: { readonly home: string; readonly top: string }) {
  const module = join(top, "main.mjs");
  const code = `import { defineObject } from "${exportUrl(home, "drumline/objects")}";
export const Settings = defineObject("settings", {
  initial: () => ({ limits: { daily: 10, weekly: 70 }, note: "" }),
  commands: {
    change: ({ state }, limit) => void (state.limits.daily = limit),
    forget: ({ state }) => void (delete state.limits.weekly && delete state.note),
  },
  queries: { read: ({ state }) => state },
});`;
  writeFileSync(module, code);
  const serve = await build.start("serve", "serve", module, "--data", "data", "--ports", "0", "--shards", "1");
  // `ready` does not return the address of the master, but the log has the whole line.
  const admin = await eventually(
    "the ready line",
    () => /"masterAddress":"(.*?)"/.exec(readFileSync(serve.logPath, "utf8"))?.[1],
  );
  return { api: (await serve.ready()).apiAddress, admin };
}
