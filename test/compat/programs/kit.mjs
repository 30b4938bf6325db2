/**
 * What the programs share. A program prints one line for each thing that it tries, and programs.long.test.ts compares
 * the lines between builds. So a line must not contain times, ids, ports or the wording of a message.
 */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as pause } from "node:timers/promises";
import { inspect } from "node:util";

const HOME = dirname(createRequire(import.meta.url).resolve("drumline/package.json"));
const DRUMLINE = join(HOME, "deploy", "drumline.cjs");

/** A time limit that a busy machine does not reach. */
export const PATIENT = { timeoutMs: 240_000 };

const bytes = (value) => new TextEncoder().encode(value);
export const text = (value) => new TextDecoder().decode(value);

function print(what, value) {
  console.log(`${what}: ${inspect(value, { depth: 10, breakLength: Number.POSITIVE_INFINITY, compact: true })}`);
}

/** Prints the result. An error ends the program. */
export async function works(what, action) {
  const result = await action();
  print(what, result);
  return result;
}

/** Prints what a program can tell about the error. Success ends the program. */
export async function fails(what, action) {
  try {
    await action();
  } catch ({ name, code, outcome, retryable, data }) {
    print(what, { name, code, outcome, retryable, data });
    return;
  }
  throw new Error(`${what} did not fail`);
}

/** Resolves to the first result that is neither an error nor falsy. */
export async function until(probe) {
  const endMs = performance.now() + PATIENT.timeoutMs;
  for (;;) {
    try {
      const result = await probe();
      if (result) return result;
      throw new Error(`never true: ${probe}`);
    } catch (error) {
      if (performance.now() > endMs) throw error;
      await pause(100);
    }
  }
}

/** A state machine that keeps its commands as texts. An update answers their number, and takes `updateMs`. */
export function journal(updateMs = 0) {
  let lines = [];
  const add = (cmd) => ({ value: lines.push(text(cmd)), data: Uint8Array.from(cmd) });
  return {
    update: ({ cmd }) => (updateMs === 0 ? add(cmd) : pause(updateMs).then(() => add(cmd))),
    lookup: () => bytes(lines.join(",")),
    saveSnapshot: (sink) => sink.write(bytes(JSON.stringify(lines))),
    async recoverFromSnapshot(source) {
      const chunks = [];
      for await (const chunk of source) chunks.push(Buffer.from(chunk));
      lines = JSON.parse(text(Buffer.concat(chunks)));
    },
    close() {},
  };
}

/** Runs `drumline <words>`; resolves to its exit code and output. */
export function command(words) {
  return new Promise((resolve) => {
    execFile(process.execPath, [DRUMLINE, ...words.split(" ")], (error, stdout) => {
      resolve({ code: error?.code ?? 0, stdout });
    });
  });
}

/** Starts a process that ends with this one; resolves to its first line, with `stop` for its exit code. */
export async function start(words) {
  const stdio = ["ignore", "pipe", "inherit", "ipc"];
  const child = spawn(process.execPath, [DRUMLINE, ...words.split(" "), "--json"], { stdio });
  const ended = once(child, "exit").then(([code]) => code);
  const stop = () => {
    child.kill("SIGTERM");
    return ended;
  };
  for await (const line of createInterface({ input: child.stdout })) {
    child.stdout.resume();
    return { ...JSON.parse(line), stop };
  }
  throw new Error(`${words} ended with ${await ended}`);
}
