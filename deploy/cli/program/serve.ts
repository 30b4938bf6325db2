/** Definitions of `drumline serve` and `drumline certificates`. Other files implement them. */
import type { Command } from "commander";
import type { CliActionWrapper } from "../common/call.js";
import type { Flags, SettingsOptionAdder } from "../common/settings.js";
import type { CertificatesFlags } from "../local/certificates.js";

/** Adds the CLI commands `serve` and `certificates`. `serve` has the settings of hosts and of masters. */
export function addServeVerbs(program: Command, run: CliActionWrapper, addSettings: SettingsOptionAdder): void {
  const serve = program
    .command("serve [module]")
    .description("run a module of objects with its master and host, and keep all data in one directory")
    .option("--shards <number>", "initial number of shards in the keyspace main, or auto to let it grow (default 12)")
    .option("--storage <kind>", "where objects are stored: disk or memory (default); fixed at the first start")
    .option(
      "--change-log [size]",
      "enable the change feed, with a log of this size per shard (initially 4MiB); off disables it",
    );
  addSettings(serve, "serve").action((module: string | undefined, flags: Flags) =>
    run(async ({ output, configPath }) => {
      const { runServe } = await import("../serve/run-serve.js");
      return await runServe(output, module, flags, configPath);
    })(),
  );
  program
    .command("certificates <dir> [machines...]")
    .description("create or renew certificates for machines (a, or a=a.example,10.0.0.1) and clients; needs openssl")
    .option(
      "--client <name=role>",
      "client certificate to create (repeatable; default: admin=admin and client=data)",
      (value: string, before: readonly string[] = []) => [...before, value],
    )
    .action((dir: string, machines: readonly string[], flags: CertificatesFlags) =>
      run(async ({ output }) => {
        const { runCertificates } = await import("../local/certificates.js");
        await runCertificates(output, dir, machines, flags);
      })(),
    );
}
