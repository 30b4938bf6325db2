/**
 * `drumline dev`: runs a module of objects on one master and three hosts on this machine, and restarts the hosts when
 * one of its files changes. The hosts keep their ports and data, so clients go on.
 */
import { dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { MasterClient } from "../../../shared/client/index.js";
import { SCHEMAS, settingsOf } from "../../../shared/config/index.js";
import { errorText, OpError } from "../../../shared/errors.js";
import type { Output } from "../common/output.js";
import { exitCodeOf, withCluster } from "../demo/cluster-life.js";
import type { DemoCluster, Member } from "../demo/demo-cluster.js";
import { freePortTriples } from "../demo/demo-ports.js";
import { pause } from "../demo/demo-wait.js";
import { checkModule } from "./check-module.js";
import { LOADED_LIST, SourceFiles } from "./source-files.js";

const PACKAGE = "drumline/objects";
const HOSTS = 3;
const SHARDS = 4;
const KEYSPACE = "main";
const DOWN_AFTER_MS = 5_000;
/** Limit for a start that hangs; far longer than a slow machine needs. */
const READY_LIMIT_MS = 120_000;
/** Pause before a host that ended by itself is started again. */
const AGAIN_MS = 1_000;
/** A module that cannot be loaded is tried again after this time, because it may lack a file that is not watched. */
const RETRY_MS = 3_000;
const PROGRAM = fileURLToPath(new URL("../dev-program.js", import.meta.url));

/** Settings that are passed on to the hosts. */
export interface DevFlags {
  readonly objectsHosts?: string;
  readonly objectsOrigins?: string;
}

/** Resolves to the exit code. Rejects with DL_ERR_APP_INVALID if the module cannot be used. */
export async function runDev(output: Output, file: string, flags: DevFlags = {}): Promise<number> {
  const allowed = allowedOf(flags);
  const path = resolve(file);
  const { app, files } = await checkModule(path);
  const ports = await freePortTriples(HOSTS);
  const hostFlags = (host: number): string[] => [
    "--app-module",
    path,
    "--objects-port",
    `${ports[host - 1]}`,
    ...allowed,
  ];
  const options = { name: "dev", downAfterMs: DOWN_AFTER_MS, hostFlags, fixedHostPorts: true, program: PROGRAM };
  const view = { phase: (text: string) => output.note(text), note: (text: string) => output.note(text), end: () => {} };
  // Callers then also get the text of exceptions in commands.
  process.env["NODE_ENV"] ??= "development";
  return await withCluster(options, view, async (cluster, stop) => {
    try {
      await start(cluster, app);
      // The HTTP address is that of the last host, because the hints suggest killing the first one.
      tell(output, file, cluster, `http://127.0.0.1:${ports.at(-1)}/${KEYSPACE}`);
      const hosts = new DevHosts(cluster, output, stop);
      const sources = new SourceFiles(join(dirname(cluster.configPath), LOADED_LIST), files);
      let problem = "";
      for (;;) {
        await sources.nextChange(stop, problem === "" ? undefined : RETRY_MS);
        if (stop.aborted) break;
        const checked = await checkModule(path).catch(errorText);
        if (typeof checked !== "string") {
          sources.replace(checked.files);
          await hosts.restartAll();
        } else if (checked !== problem) output.note(`${checked}\nThe hosts go on with the previous version.`);
        problem = typeof checked === "string" ? checked : "";
      }
    } catch (error) {
      if (!stop.aborted) throw error;
    }
    return exitCodeOf(stop);
  });
}

/** Checks the flags here, because a host would report a mistake only in its log. */
function allowedOf(flags: DevFlags): string[] {
  return settingsOf("nodehost").flatMap(({ key, flag, env }) => {
    if (key !== "objectsHosts" && key !== "objectsOrigins") return [];
    const value = flags[key] ?? process.env[env];
    if (value === undefined) return [];
    const [issue] = SCHEMAS.nodehost.shape[key].safeParse(value).error?.issues ?? [];
    if (issue === undefined) return [`${flag}=${value}`];
    throw new OpError("DL_ERR_INVALID_CONFIG", `${flag} is ${JSON.stringify(value)}, ${issue.message}`);
  });
}

async function start(cluster: DemoCluster, app: string): Promise<void> {
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(HOSTS);
  const masters = new MasterClient(cluster.masters.map(({ apiAddress }) => apiAddress));
  try {
    // A new master first waits for hosts that it may not know yet.
    for (const endMs = performance.now() + READY_LIMIT_MS; ; await pause(100)) {
      try {
        await masters.createKeyspace(KEYSPACE, { app, shards: SHARDS });
        break;
      } catch (error) {
        if (performance.now() > endMs) throw error;
      }
    }
    await masters.waitForKeyspace(KEYSPACE, { timeoutMs: READY_LIMIT_MS });
  } finally {
    masters.close();
  }
}

function tell(output: Output, file: string, cluster: DemoCluster, http: string): void {
  const hosts = cluster.hosts.map(({ apiAddress }) => apiAddress).join(",");
  const master = cluster.masters[0]?.apiAddress;
  const { dashboard } = cluster;
  const pids = cluster.hosts.map((host) => host.process.pid);
  if (output.json) {
    output.object({ event: "ready", hosts, pids, keyspace: KEYSPACE, dashboard, http, master });
    return;
  }
  output.line(`${file} runs on ${HOSTS} hosts. Call its objects from any program:`);
  output.line("");
  output.line(`  import { connect } from ${JSON.stringify(PACKAGE)};`);
  output.line(`  const drumline = await connect("${hosts}");`);
  output.line("");
  output.line(`Over HTTP: ${http}/TYPE/KEY/METHOD`);
  output.line(`Alarms and messages: npx drumline object status ${KEYSPACE} --master ${master}`);
  output.line(`Dashboard: ${dashboard}`);
  output.line(`To see a failure, kill a host and call again: kill -9 ${pids[0]}`);
  output.line("A change of the file restarts the hosts. Ctrl-C ends everything and removes the data.");
}

/** Keeps the hosts running. */
class DevHosts {
  readonly #cluster: DemoCluster;
  readonly #output: Output;
  readonly #stop: AbortSignal;
  #isRestarting = false;

  constructor(cluster: DemoCluster, output: Output, stop: AbortSignal) {
    this.#cluster = cluster;
    this.#output = output;
    this.#stop = stop;
    for (const host of cluster.hosts) void this.#keep(host);
  }

  /** Restarts one host at a time, so that the objects stay available. */
  async restartAll(): Promise<void> {
    this.#isRestarting = true;
    try {
      for (const host of this.#cluster.hosts) {
        await host.process.stop();
        if (this.#stop.aborted) return;
        await this.#start(host);
      }
      this.#tell("reloaded", "the hosts run the new version");
    } finally {
      this.#isRestarting = false;
    }
  }

  /** Starts a host again when it ended by itself, for example because a command did not return. */
  async #keep(host: Member): Promise<void> {
    while (!this.#stop.aborted) {
      const { process } = host;
      await process.exited;
      await pause(AGAIN_MS);
      if (this.#isRestarting || host.process !== process || this.#stop.aborted) continue;
      this.#output.note(`${host.name} has ended and is started again; its log is ${process.logPath}`);
      await this.#start(host);
      this.#tell("restarted", `${host.name} runs again`);
    }
  }

  #tell(event: string, text: string): void {
    if (this.#output.json) this.#output.object({ event, pids: this.#cluster.hosts.map((host) => host.process.pid) });
    else this.#output.line(text);
  }

  async #start(host: Member): Promise<void> {
    try {
      await this.#cluster.restartHost(host);
    } catch (error) {
      if (!this.#stop.aborted) this.#output.note(errorText(error));
    }
  }
}
