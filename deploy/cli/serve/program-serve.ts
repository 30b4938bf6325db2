/** Definition of `drumline serve`. Other files implement it. */
import type { Command } from "commander";
import type { Run } from "../call.js";
import type { AddSettings, Flags } from "../common/settings.js";

/** Adds the command, with the settings of hosts and of masters. */
export function addServeVerb(program: Command, run: Run, addSettings: AddSettings): void {
  const serve = program
    .command("serve [module]")
    .description("run a module of objects with its master and host, and keep all data in one directory")
    .option("--shards <number>", "shards of the keyspace main, fixed at the first start (default 12)");
  addSettings(serve, "serve").action((module: string | undefined, flags: Flags) =>
    run(async ({ output, configPath }) => {
      const { runServe } = await import("./run-serve.js");
      return await runServe(output, module, flags, configPath);
    })(),
  );
}
