/** Runs a workload in a process of its own, so that builds and rows share no heap and no compiled code. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { resolve } from "node:path";
import { removeUnlessCrashed } from "../crashes.js";
import type { Site } from "./deployment.js";

/** A process that hangs while it exits must not stop the benchmark. */
const EXIT_MS_MAX = 30_000;

export interface ChildOptions {
  readonly home: string;
  /** The data directory is created below this one. */
  readonly under: string;
  readonly execArgv?: string[] | undefined;
}

/** The parent's side. The child's script calls `serveParent`. */
export class WorkloadProcess<Request extends object, Reply> {
  readonly #child: ChildProcess;
  readonly #exited: Promise<never>;
  readonly #resolvers: ((reply: Reply) => void)[] = [];

  constructor(script: URL, { home, under, execArgv = [] }: ChildOptions) {
    this.#child = fork(script, [home, under], { execArgv, serialization: "advanced" });
    this.#child.on("message", ([id, reply]: [number, Reply]) => this.#resolvers[id]?.(reply));
    this.#exited = once(this.#child, "exit").then(([code, signal]) => {
      throw new Error(`the workload process of ${home} exited with ${signal ?? `code ${code}`}`);
    });
    this.#exited.catch(() => {}); // reported by `ask`
  }

  /** Requests may overlap. */
  ask(request: Request): Promise<Reply> {
    const reply = new Promise<Reply>((resolveReply) => {
      const id = this.#resolvers.push(resolveReply) - 1;
      if (this.#child.connected) this.#child.send([id, request]);
    });
    return Promise.race([reply, this.#exited]);
  }

  async stop(): Promise<void> {
    this.#child.kill();
    const force = setTimeout(() => this.#child.kill("SIGKILL"), EXIT_MS_MAX);
    await this.#exited.catch(() => {});
    clearTimeout(force);
  }
}

/** The child's side. It removes its directory when it exits, also after an error or an interrupt. */
export function serveParent<Request>(answer: (request: Request, site: Site) => Promise<object>): void {
  const [home = "", under = ""] = process.argv.slice(2);
  const directory = mkdtempSync(resolve(under, "drumline-bench-"));
  process.once("exit", () => removeUnlessCrashed(directory));
  for (const event of ["SIGINT", "SIGTERM", "disconnect"]) process.on(event, () => process.exit());
  process.on("message", async ([id, request]: [number, Request]) =>
    process.send?.([id, await answer(request, { home, directory })]),
  );
}
