/** Definitions of `drumline cluster found|grow|status`, which the files in cluster/ implement, and of `deployment confirm`. */
import type { Command } from "commander";
import { type AdminRequestFlags, printPlan, reasonOptionOfFlags } from "../admin/changes.js";
import type { FoundOrGrowFlags } from "../cluster/found-and-grow.js";
import type { CliActionWrapper } from "../common/call.js";
import { readMasterRaftAddresses } from "../common/masters.js";
import { parseIdArgument } from "../common/words.js";

const DESCRIPTIONS = {
  found: "create a new deployment in an empty data directory on its first machine",
  grow: "convert a stopped single-process deployment into the first machine of a cluster",
} as const;

async function confirm(question: string): Promise<boolean> {
  const { ask } = await import("../common/ask.js");
  return /^y(es)?$/i.test(await ask(question, "nothing"));
}

/** Adds the CLI command `cluster`, with its subcommands (verbs). */
export function addClusterVerbs(program: Command, run: CliActionWrapper): void {
  const cluster = program
    .command("cluster")
    .description("set up and check a deployment that runs `serve` on several machines");
  for (const kind of ["found", "grow"] as const) {
    cluster
      .command(kind)
      .description(`${DESCRIPTIONS[kind]}, and write drumline.yaml`)
      .option("--data <dir>", "data directory of the first machine in --masters")
      .option("--masters <list>", "name or name:port of each machine that runs a master (default port 7400)")
      .option("--nats <list>", "external NATS servers (default: `serve` runs nats-server next to each master)")
      .option("--tls-dir <dir>", "certificate directory, which must have the same path on all machines")
      .option("--insecure [value]", "run without certificates: whoever reaches a port has full access")
      .action((flags: FoundOrGrowFlags) =>
        run(async ({ output, configPath }) => {
          const { foundOrGrowCluster } = await import("../cluster/found-and-grow.js");
          const isAttended = process.stdin.isTTY && process.stderr.isTTY && !output.json;
          await foundOrGrowCluster(output, kind, flags, { configPath, confirm: isAttended ? confirm : undefined });
        })(),
      );
  }
  cluster
    .command("status")
    .description("check that the cluster can survive the loss of any one machine; if not, show why and exit with 1")
    .option("--wait", "wait until the check passes, and show the progress")
    .action((flags: { readonly wait?: boolean }) =>
      run(async ({ output, admin, configPath }) => {
        const { showCluster } = await import("../cluster/status.js");
        const isOfFile = program.opts()["master"] === undefined;
        const listed = isOfFile ? readMasterRaftAddresses(configPath) : [];
        return await showCluster(output, { admin, listed, wait: flags.wait === true });
      })(),
    );
  addDeploymentVerbs(program, run);
}

function addDeploymentVerbs(program: Command, run: CliActionWrapper): void {
  program
    .command("deployment")
    .description("manage a deployment that takes the place of a lost one")
    .command("confirm")
    .description("let a new deployment serve calls, although backupDir has backups of an earlier one")
    .option("--successor-of <ids>", "also let the running clients of these deployments move to this one")
    .option("--reason <text>", "reason, which is recorded and shown to other operators")
    .option("--dry-run", "only show the effect")
    .action((flags: AdminRequestFlags & { readonly successorOf?: string }) =>
      run(async ({ output, admin }) => {
        const successorOf =
          flags.successorOf?.split(",").map((id) => parseIdArgument("--successor-of", id.trim())) ?? [];
        const dryRun = flags.dryRun === true;
        const plan = await admin.confirmDeployment({ successorOf, dryRun, ...reasonOptionOfFlags(flags) });
        await printPlan(output, { dryRun, plan: plan.length > 0 ? plan : ["there is nothing to confirm"] });
      })(),
    );
}
