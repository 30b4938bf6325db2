/**
 * A broker, masters and hosts as processes of the command, with a keyspace of accounts. Like a service manager, it starts
 * every process again that ends.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, renameSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { childEnvironment, DrumlineProcess } from "../../../../deploy/cli/local/drumline-process.js";
import { freePortTriples } from "../../../../deploy/cli/local/ports.js";
import { connect, type ObjectClient } from "../../../../nodehost/objects.js";
import { MasterClient } from "../../../../shared/client/index.js";
import { FEATURE_LEVEL_MAX } from "../../../../shared/types/features.js";
import { eventually, HANG_MS } from "../../../kit/wait.js";

const beside = (file: string): string => fileURLToPath(new URL(file, import.meta.url));
const MAIN = beside("../../../../deploy/cli/main.js");
const OBJECTS = "../../../../nodehost/objects.js";
const HOST_NODE_FLAGS = ["--max-old-space-size=128", "--import", beside("./preload.js")];
const DEPLOYMENT = 77;
export const KEYSPACE = "bank";
export const SHARDS = 6;
const HOSTS = 3;
/** Only ends a run that is broken. */
export const MAX_WAIT_MS = 120_000;

export interface Member {
  readonly name: string;
  readonly args: readonly string[];
  process: DrumlineProcess;
  /** Set while the run has killed it: the time until its next start. */
  downMs: number | undefined;
}

/** A process that has ended by itself. */
export interface Death {
  readonly name: string;
  readonly text: string;
}

export class ChaosDeployment {
  readonly masters: Member[] = [];
  readonly hosts: Member[] = [];
  readonly deaths: Death[] = [];
  readonly #dir: string;
  readonly #all: Member[] = [];
  readonly #clients: { close(): void }[] = [];
  #hostPorts: readonly number[] = [];
  #admin: MasterClient | undefined;
  #isClosed = false;

  constructor(dir: string, version: number) {
    this.#dir = dir;
    mkdirSync(dir);
    this.setClocks(0);
    this.#install(version);
  }

  #install(version: number): void {
    // A host takes errors of code inside the package for its own, so the application runs from a copy.
    const objects = new URL(OBJECTS, import.meta.url).href;
    const text = readFileSync(beside("./accounts.js"), "utf8").replace(OBJECTS, objects);
    writeFileSync(join(this.#dir, "accounts.mjs"), text.replace(/VERSION = \d+/, `VERSION = ${version}`));
  }

  /** Restarts one host after the other with this version of the application. */
  async deploy(version: number): Promise<void> {
    this.#install(version);
    for (const host of this.hosts) {
      host.downMs = 0;
      await host.process.stop();
      await this.ready();
    }
  }

  /** A line for each host. The heap includes garbage. */
  async resources(): Promise<string[]> {
    const lineOf = async (port: number, at: number): Promise<string> => {
      const metrics = await (await fetch(`http://127.0.0.1:${port + 2}/metrics`)).text();
      const read = (name: string): number => Number(new RegExp(`^${name}\\S* (\\S+)`, "m").exec(metrics)?.[1]);
      const data = join(this.#dir, `host-${at + 1}`);
      const sizeOf = (file: string): number => statSync(join(data, file), { throwIfNoEntry: false })?.size ?? 0;
      const disk = readdirSync(data, { recursive: true, encoding: "utf8" }).reduce(
        (sum, file) => sum + sizeOf(file),
        0,
      );
      const [heapMiB, diskMiB] = [read("nodejs_heap_size_used_bytes"), disk].map((bytes) =>
        Math.round(bytes / 2 ** 20),
      );
      return `host-${at + 1}: heap ${heapMiB} MiB, disk ${diskMiB} MiB, ${read("process_open_fds")} open handles`;
    };
    return await pollUntil("the hosts are measured", () => Promise.all(this.#hostPorts.map(lineOf)));
  }

  get admin(): MasterClient {
    return this.#admin ?? assert.fail("the masters were not started");
  }

  async create(): Promise<void> {
    const ports = await this.#configure(3);
    const admin = await this.#startAll(ports);
    await pollUntil("all hosts are up", async () => (await admin.status()).hosts.up === HOSTS);
    await pollUntil("a keyspace", () => admin.createKeyspace(KEYSPACE, { app: "accounts", shards: SHARDS, voters: 3 }));
    await admin.waitForKeyspace(KEYSPACE, { timeoutMs: MAX_WAIT_MS });
    await pollUntil(
      "the feature level of this version",
      async () => (await admin.status()).featureLevel === FEATURE_LEVEL_MAX,
    );
  }

  /** Follows the guide for a deployment that has lost everything. Resolves to the plan of the restore. */
  async restore(backup: string): Promise<readonly string[]> {
    const ports = await this.#configure(1);
    const master = ["--data", "master-1", "--ports", String(ports[0])];
    await this.command("master", "recover", "--from", join(backup, "shard-0"), ...master, "--yes");
    const admin = await this.#startAll(ports);
    const lost = await pollUntil("the new hosts are up", async () => {
      const hosts = await admin.hosts();
      const old = hosts.filter(({ apiAddress }) => !this.#apiAddresses().includes(apiAddress));
      return hosts.length - old.length === HOSTS ? old.map(({ hostId }) => hostId) : undefined;
    });
    await pollUntil("the loss is acknowledged", () => this.command("host", "acknowledge", ...lost));
    const confirm = ["master", "recover", "--confirm", "--deployment", String(DEPLOYMENT)];
    await pollUntil("the masters are confirmed", () => this.command(...confirm));
    const { shards: ranges, retiredShards = [] } = await admin.keyspace(KEYSPACE);
    const shards = [...ranges.map(({ shardId }) => shardId), ...retiredShards];
    return await pollUntil("the restore begins", () => admin.restoreShards({ from: backup, shards }));
  }

  /** Without `timeoutMs` the client has the default time limit. */
  async connect(options: { readonly timeoutMs?: number } = {}): Promise<ObjectClient> {
    const client = await pollUntil("a connection", () => connect(this.#apiAddresses(), options));
    this.#clients.push(client);
    return client;
  }

  /** Resolves to the output of the command. Rejects with it if the exit code is not 0. */
  command(...args: readonly string[]): Promise<string> {
    const options = { cwd: this.#dir, env: childEnvironment(), timeout: HANG_MS };
    return new Promise((resolve, reject) => {
      execFile(process.execPath, [MAIN, "--timeout", "2m", ...args], options, (error, stdout, stderr) => {
        if (error === null) resolve(stdout);
        else reject(new Error(`drumline ${args.join(" ")}: ${stdout}${stderr}`));
      });
    });
  }

  /** Moves the wall clocks of the hosts' processes. */
  setClocks(offsetMs: number): void {
    writeFileSync(join(this.#dir, "clock.new"), String(offsetMs));
    renameSync(join(this.#dir, "clock.new"), join(this.#dir, "clock"));
  }

  async kill(member: Member, downMs: number): Promise<void> {
    member.downMs = downMs;
    await member.process.kill();
  }

  /** Resolves when every process runs and is ready. */
  async ready(): Promise<void> {
    await pollUntil("all processes run", async () => {
      await Promise.all(this.#all.map(({ process }) => process.ready()));
      return this.#all.every(({ process }) => process.running);
    });
  }

  close(): void {
    this.#isClosed = true;
    for (const client of this.#clients.splice(0)) client.close();
    for (const { process } of this.#all) process.signal("SIGKILL");
  }

  #apiAddresses(): string[] {
    return this.#hostPorts.map((port) => `127.0.0.1:${port + 1}`);
  }

  /** Starts the broker, and resolves to the ports of the masters. */
  async #configure(masters: number): Promise<number[]> {
    const [broker = 0, ...ports] = await freePortTriples(1 + masters + HOSTS);
    this.#hostPorts = ports.splice(masters);
    const settings = {
      deploymentId: DEPLOYMENT,
      masters: ports.map((port) => `127.0.0.1:${port}`),
      nats: [`nats://127.0.0.1:${broker}`],
      downAfter: "10s",
    };
    writeFileSync(join(this.#dir, "drumline.yaml"), JSON.stringify(settings));
    await this.#start("broker", [MAIN, "broker", "--port", String(broker)]).process.ready();
    return ports;
  }

  async #startAll(masterPorts: readonly number[]): Promise<MasterClient> {
    for (const [i, port] of masterPorts.entries()) {
      const name = `master-${i + 1}`;
      this.masters.push(this.#start(name, [MAIN, "master", "--data", name, "--ports", String(port)]));
    }
    for (const [i, port] of this.#hostPorts.entries()) {
      const name = `host-${i + 1}`;
      const flags = ["--data", name, "--ports", String(port), "--label", `machine=${name}`];
      const app = ["--app-module", "./accounts.mjs"];
      this.hosts.push(this.#start(name, [...HOST_NODE_FLAGS, MAIN, "nodehost", ...flags, ...app]));
    }
    await this.ready();
    const admin = new MasterClient(masterPorts.map((port) => `127.0.0.1:${port + 1}`));
    this.#clients.push(admin);
    this.#admin = admin;
    return admin;
  }

  #start(name: string, args: readonly string[]): Member {
    const member: Member = { name, args, process: this.#spawn(name, args), downMs: undefined };
    this.#all.push(member);
    void this.#supervise(member);
    return member;
  }

  #spawn(name: string, args: readonly string[]): DrumlineProcess {
    const logPath = join(this.#dir, `${name}.log`);
    return new DrumlineProcess({ name, args: [...args, "--json"], logPath, cwd: this.#dir });
  }

  async #supervise(member: Member): Promise<void> {
    for (;;) {
      const { code, signal } = await member.process.exited;
      if (this.#isClosed) return;
      const { name, args, downMs } = member;
      if (downMs === undefined) {
        const last = readFileSync(member.process.logPath, "utf8").trimEnd().split("\n").at(-1)?.slice(0, 300);
        this.deaths.push({ name, text: `${name} ended by itself (${signal ?? `exit code ${code}`}): ${last}` });
      }
      await pause(downMs ?? 100);
      if (this.#isClosed) return;
      member.downMs = undefined;
      member.process = this.#spawn(name, args);
    }
  }
}

/** Like `eventually`, but slowly enough to leave the processor to the deployment. */
export function pollUntil<T>(what: string, probe: () => Promise<T | undefined>): Promise<T> {
  const slowly = async (): Promise<T | undefined> => {
    const [result] = await Promise.allSettled([probe()]);
    if (result.status === "fulfilled" && result.value !== undefined && result.value !== false) return result.value;
    await pause(200);
    if (result.status === "rejected") throw result.reason;
    return undefined;
  };
  return eventually(what, slowly, MAX_WAIT_MS);
}
