/**
 * Runs `drumline` commands one after another in this process, for tests with many short commands: starting a process
 * takes ten times as long as most of them. An answer is sent when nothing that the command opened keeps the process
 * alive, which is when a separate process would exit.
 */
import { setTimeout as pause } from "node:timers/promises";
import { logVerbosity, setLogVerbosity } from "@grpc/grpc-js";
import { runCli } from "../../deploy/cli/program/program.js";
import { HANG_MS } from "./wait.js";

export interface Answer {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

const POLL_MS = 2;

async function answer(args: readonly string[]): Promise<Answer> {
  const written = { stdout: "", stderr: "" };
  const originals = (["stdout", "stderr"] as const).map((name) => {
    const { write } = process[name];
    process[name].write = (chunk: Uint8Array | string): boolean => {
      written[name] += typeof chunk === "string" ? chunk : Buffer.from(chunk).toString();
      return true;
    };
    return () => {
      process[name].write = write;
    };
  });
  try {
    const code = await runCli(args);
    const endMs = performance.now() + HANG_MS;
    while (openResources().length > 0) {
      if (performance.now() > endMs) throw new Error(`${args.join(" ")} does not end: ${openResources().join(", ")}`);
      await pause(POLL_MS);
    }
    return { code, ...written };
  } finally {
    for (const restore of originals) restore();
  }
}

/** Resources that keep the process alive, except its own pipes: the output and the channel to the test. */
function openResources(): string[] {
  return process.getActiveResourcesInfo().filter((kind) => kind !== "PipeWrap" && kind !== "CloseReq");
}

setLogVerbosity(logVerbosity.NONE);
process.on("message", (args: readonly string[]) => {
  answer(args).then(
    (ended) => process.send?.(ended),
    (bug: unknown) => {
      throw bug;
    },
  );
});
