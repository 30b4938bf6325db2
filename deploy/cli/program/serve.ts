/** Definitions of `drumline serve` and `drumline certificates`. Other files implement them. */
import type { Command } from "commander";
import type { Run } from "../common/call.js";
import type { AddSettings, Flags } from "../common/settings.js";
import type { CertificatesFlags } from "../local/certificates.js";

/** Adds the commands. `serve` has the settings of hosts and of masters. */
export function addServeVerbs(program: Command, run: Run, addSettings: AddSettings): void {
  const serve = program
    .command("serve [module]")
    .description("run a module of objects with its master and host, and keep all data in one directory")
    .option("--shards <number>", "shards of the keyspace main at the first start, or auto to let it grow (default 12)")
    .option("--storage <kind>", "where it keeps its objects, fixed at the first start: disk or memory (default)")
    .option(
      "--change-log [size]",
      "keep a log for the change feed, of this size for each shard (4MiB at first); off ends it",
    );
  addSettings(serve, "serve").action((module: string | undefined, flags: Flags) =>
    run(async ({ output, configPath }) => {
      const { runServe } = await import("../serve/run-serve.js");
      return await runServe(output, module, flags, configPath);
    })(),
  );
  program
    .command("certificates <dir> [machines...]")
    .description("make or renew certificates for machines (a, or a=a.example,10.0.0.1) and callers; needs openssl")
    .option(
      "--client <name=role>",
      "a caller; may be given several times (default: admin=admin and client=data)",
      (value: string, before: readonly string[] = []) => [...before, value],
    )
    .action((dir: string, machines: readonly string[], flags: CertificatesFlags) =>
      run(async ({ output }) => {
        const { runCertificates } = await import("../local/certificates.js");
        await runCertificates(output, dir, machines, flags);
      })(),
    );
}
