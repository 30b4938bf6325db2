/**
 * Removes what a test created on the machine (processes, namespaces, mounts), in reverse order, when the test ends or
 * its process gets SIGTERM. Only registered steps run, so nothing else on the machine is touched.
 */
import { spawnSync } from "node:child_process";
import type { TestContext } from "node:test";

export class Cleanup {
  readonly #steps: (() => void)[] = [];

  constructor(t: Pick<TestContext, "after">) {
    const onExit = (): void => this.#run();
    const onSignal = (): void => process.exit(143);
    process.on("exit", onExit);
    process.on("SIGTERM", onSignal);
    t.after(() => {
      process.off("exit", onExit);
      process.off("SIGTERM", onSignal);
      this.#run();
    });
  }

  /** `step` must be synchronous. If it throws, the other steps still run. */
  add(step: () => void): void {
    this.#steps.push(step);
  }

  #run(): void {
    for (const step of this.#steps.splice(0).reverse()) {
      try {
        step();
      } catch (error) {
        process.stderr.write(`cleaning up: ${String(error)}\n`);
      }
    }
  }
}

/** Runs a system command until it exits. If it fails, throws an error with its output. */
export function command(name: string, ...args: readonly string[]): string {
  const { status, stdout, stderr, error } = spawnSync(name, args, { encoding: "utf8", timeout: 120_000 });
  if (error !== undefined) throw error;
  if (status !== 0) throw new Error(`${name} ${args.join(" ")}: exit code ${status}: ${stderr.trim()}`);
  return stdout;
}
