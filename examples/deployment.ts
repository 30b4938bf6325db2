/**
 * Starts a small deployment for client examples: a broker, one master and four hosts. Each is a process started by the
 * `drumline` command, as under "Masters, hosts and a repair" in README.md. They stop on `close`, and also when this
 * process exits. A production deployment has three masters and NATS.
 */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { type AddressInfo, createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import * as path from "node:path";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { connect, type ObjectClient } from "drumline/objects";

const PROGRAM = fileURLToPath(new URL("deploy/drumline.cjs", import.meta.resolve("drumline/package.json")));

interface Member {
  readonly process: ChildProcess;
  /** The `ready` event that the process prints: its addresses, or the URL of the broker. */
  readonly ready: Readonly<Record<string, string>>;
}

export interface Deployment {
  /** `host:port` of the gRPC API of each host. */
  readonly addresses: readonly string[];
  /** `host:port` of the master's gRPC API. */
  readonly master: string;
  /** URL of the message broker. */
  readonly nats: string;
  /** Directory that `close` removes. */
  readonly directory: string;
  /** Runs one `drumline` command and returns its output. */
  run(...args: readonly string[]): Promise<string>;
  /** Kills the host at this address, like a failure of its machine. */
  kill(address: string): void;
  close(): Promise<void>;
}

/** `appModule` is the path of the module with the app that the hosts offer. */
export async function openDeployment(appModule: string): Promise<Deployment> {
  const cwd = await mkdtemp(path.join(tmpdir(), "drumline-example-"));
  const env = { ...process.env, DRUMLINE_LOG_LEVEL: "error" };
  const started: ChildProcess[] = [];
  const start = async (...args: readonly string[]): Promise<Member> => {
    const child = spawn(process.execPath, [PROGRAM, ...args, "--json"], {
      cwd,
      env,
      stdio: ["ignore", "pipe", 2, "ipc"],
    });
    started.push(child);
    return { process: child, ready: await readyOf(child) };
  };
  const run = async (...args: readonly string[]): Promise<string> => {
    const { stdout } = await promisify(execFile)(process.execPath, [PROGRAM, ...args], { cwd });
    return stdout;
  };
  /** Number of hosts that can receive replicas. */
  const hostsUp = async (): Promise<number> => {
    const { hosts }: { hosts: readonly { state: string }[] } = JSON.parse(await run("host", "list", "--json"));
    return hosts.filter(({ state }) => state === "up").length;
  };
  const close = async (): Promise<void> => {
    const alive = started.filter((child) => child.exitCode === null && child.signalCode === null);
    await Promise.all(alive.map((child) => new Promise((done) => child.once("exit", done).kill("SIGKILL"))));
    await rm(cwd, { recursive: true });
  };
  try {
    const port = await freePorts();
    const broker = await start("broker", "--port", "0");
    const nats = broker.ready["url"] ?? "";
    await run("init", "--masters", port, "--nats", nats, "--down-after", "3s");
    const host = (name: string): Promise<Member> =>
      start("nodehost", "--data", name, "--ports", "0", "--app-module", appModule);
    const [master, ...hosts] = await Promise.all([
      start("master", "--data", "master", "--ports", port),
      ...["one", "two", "three", "four"].map(host),
    ]);
    while ((await hostsUp()) < hosts.length) await setTimeout(200);
    const byAddress = new Map(hosts.map((member) => [member.ready["apiAddress"] ?? "", member.process]));
    const kill = (address: string): void => void byAddress.get(address)?.kill("SIGKILL");
    return {
      addresses: [...byAddress.keys()],
      master: master.ready["apiAddress"] ?? "",
      nats,
      directory: cwd,
      run,
      kill,
      close,
    };
  } catch (error) {
    await close();
    throw error;
  }
}

/**
 * Runs `use` with a deployment that has a keyspace for the objects of a module in examples/, such as "lock" or
 * "shop/objects". The app has the name of the folder, if there is one.
 */
export async function withObjects(
  module: string,
  use: (drumline: ObjectClient, deployment: Deployment) => Promise<void>,
): Promise<void> {
  const deployment = await openDeployment(fileURLToPath(new URL(`./${module}.js`, import.meta.url)));
  try {
    await deployment.run("keyspace", "create", "main", "--app", module.split("/")[0] ?? "", "--shards", "4");
    const drumline = await connect(deployment.addresses, { timeoutMs: 60_000 });
    await use(drumline, deployment).finally(() => drumline.close());
  } finally {
    await deployment.close();
  }
}

/** Listens on a free port of this machine, and resolves to the URL. The server does not keep the process alive. */
export async function listen(server: Server): Promise<string> {
  server.on("connection", (socket) => socket.unref());
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** With the argument `stay`, an example keeps serving its page until Ctrl-C. */
export async function stay(url: string): Promise<void> {
  if (!process.argv.includes("stay")) return;
  console.log(`Open ${url} in a browser. Ctrl-C ends the example.`);
  await once(process, "SIGINT");
}

/** Waits for the line that a process prints when it is ready. */
async function readyOf(child: ChildProcess): Promise<Member["ready"]> {
  if (child.stdout === null) throw new Error("no stdout");
  for await (const line of createInterface({ input: child.stdout })) {
    const event = JSON.parse(line);
    if (event.event !== "ready") continue;
    // Later output is not needed, but must be consumed, or the process blocks.
    child.stdout.resume();
    return event;
  }
  throw new Error("a process ended before it was ready; see above");
}

/** Finds three consecutive free ports, for Raft, gRPC API and HTTP, and returns the first one. */
async function freePorts(): Promise<string> {
  for (;;) {
    const first = 11_000 + 3 * Math.floor(Math.random() * 7_000);
    const free = await Promise.all([first, first + 1, first + 2].map(isFree));
    if (free.every(Boolean)) return String(first);
  }
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer().once("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}
