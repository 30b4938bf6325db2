/**
 * Limits the bandwidth of a host's log. Load it with `--import`, before the host opens its files. It delays the
 * completion of each write to a file that was opened with O_DSYNC, so it works only on Linux.
 */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";

type Callback = (error: Error | null, ...results: unknown[]) => void;

const bytesPerMs = Number(new URL(import.meta.url).searchParams.get("bytesPerSecond")) / 1_000;
const { open, write } = fs;
const durableFds = new Set<unknown>();
/** The writes share one disk, which is busy until this time. */
let busyUntilMs = 0;

function openAndRemember(...args: unknown[]): void {
  const [, flags] = args;
  const done = args.pop() as Callback;
  const remember: Callback = (error, fd) => {
    if (typeof flags === "number" && (flags & fs.constants.O_DSYNC) !== 0) durableFds.add(fd);
    else durableFds.delete(fd);
    done(error, fd);
  };
  Reflect.apply(open, fs, [...args, remember]);
}

function writeSlowly(...args: unknown[]): void {
  const [fd, buffer, offset, length] = args as [number, Uint8Array, number, number];
  const done = args.pop() as Callback;
  // New segments are filled with zeros, which would take minutes at this speed.
  const isEntry = durableFds.has(fd) && buffer.subarray(offset, offset + 64).some((byte) => byte !== 0);
  if (isEntry) busyUntilMs = Math.max(busyUntilMs, performance.now()) + length / bytesPerMs;
  const endMs = busyUntilMs;
  const delay: Callback = (...results) => setTimeout(done, Math.max(0, endMs - performance.now()), ...results);
  Reflect.apply(write, fs, [...args, isEntry ? delay : done]);
}

// `promisify` finds the names of the results on the original function.
Object.assign(fs, { open: openAndRemember, write: Object.setPrototypeOf(writeSlowly, write) });
syncBuiltinESMExports();
