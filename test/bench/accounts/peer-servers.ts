/** Three servers of Valkey, PostgreSQL or etcd from the machine's packages, on loopback, with every flush honoured. */
import { type ChildProcess, execFile, type SpawnOptions, spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, chmodSync, chownSync, existsSync, mkdirSync, readdirSync, realpathSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { promisify } from "node:util";
import { freePortTriples } from "../../../deploy/cli/local/ports.js";
import { eventually } from "../../kit/wait.js";
import type { Operation } from "./plan.js";
import type { Defer, System } from "./servers.js";

const HOST = "127.0.0.1";
const DEBIAN_POSTGRES = "/usr/lib/postgresql";
/** PostgreSQL refuses to run as root. */
const NOBODY = { uid: 65_534, gid: 65_534 };

const run = async (file: string, args: readonly string[], options: SpawnOptions = {}): Promise<string> =>
  (await promisify(execFile)(file, [...args], { ...options, encoding: "utf8" })).stdout;
const offer = (operation: Operation): boolean => operation === "write" || operation === "read";
const pidsOf = (servers: readonly ChildProcess[]): number[] => servers.map(({ pid }) => pid ?? 0);

function find(name: string, more: readonly string[] = []): string | undefined {
  const folders = [...(process.env["PATH"] ?? "").split(delimiter), ...more];
  return folders.map((folder) => join(folder, name)).find((file) => existsSync(file));
}

function serve(file: string, args: readonly string[], defer: Defer, options: SpawnOptions = {}): ChildProcess {
  const child = spawn(file, args, { ...options, stdio: "ignore" });
  const exited = once(child, "exit");
  // PostgreSQL ends its own children at SIGQUIT, which the others do not survive either.
  defer(() => child.kill("SIGQUIT") && exited);
  return child;
}

/** A text says why Valkey cannot run here. */
export async function findValkey(): Promise<{ readonly file: string; readonly version: string } | string> {
  const file = find("valkey-server") ?? find("redis-server");
  if (file === undefined) return "neither valkey-server nor redis-server is on the PATH";
  const version = / v=(\d+\.\d+)/.exec(await run(file, ["--version"]))?.[1] ?? "";
  return Number(version) >= 7.2 ? { file, version } : `${file} has version ${version}, but WAITAOF needs 7.2`;
}

/** With the port of a `primary` it is a replica. */
export function serveValkey(
  file: string,
  { dir, port, primary }: { dir: string; port: number | undefined; primary: number | undefined },
  defer: Defer,
): ChildProcess {
  mkdirSync(dir, { recursive: true });
  const durable = ["--appendonly", "yes", "--appendfsync", "always", "--save", "", "--repl-diskless-sync-delay", "0"];
  const role = primary === undefined ? [] : ["--replicaof", HOST, `${primary}`];
  return serve(file, ["--bind", HOST, "--port", `${port}`, "--dir", dir, ...durable, ...role], defer);
}

const valkey: System = {
  name: "Valkey",
  async start(directory, defer) {
    const found = await findValkey();
    if (typeof found === "string") return found;
    const { file: server, version } = found;
    const ports = await freePortTriples(3);
    const servers = ports.map((port, i) =>
      serveValkey(server, { dir: join(directory, `${i}`), port, primary: i > 0 ? ports[0] : undefined }, defer),
    );
    const info = (): Promise<string> => run(server.replace(/server$/, "cli"), ["-p", `${ports[0]}`, "info"]);
    await eventually("two replicas of Valkey", async () => (await info()).match(/state=online/g)?.length === 2);
    return { version, access: { kind: "valkey", ports }, pids: pidsOf(servers), offer };
  },
};

const postgres: System = {
  name: "PostgreSQL",
  async start(directory, defer) {
    const versions = existsSync(DEBIAN_POSTGRES) ? readdirSync(DEBIAN_POSTGRES) : [];
    const initdb = find(
      "initdb",
      versions.map((version) => join(DEBIAN_POSTGRES, version, "bin")),
    );
    if (initdb === undefined) return "initdb is not on the PATH";
    const tool = (name: string): string => join(dirname(realpathSync(initdb)), name);
    const options = { cwd: directory, ...(process.getuid?.() === 0 ? NOBODY : {}) };
    if ("uid" in options) {
      chmodSync(dirname(directory), 0o711);
      chownSync(directory, NOBODY.uid, NOBODY.gid);
    }
    const ports = await freePortTriples(3);
    const primary = `host=${HOST} port=${ports[0]} user=postgres`;
    const startServer = (i: number): ChildProcess =>
      serve(tool("postgres"), ["-D", `s${i}`, "-h", HOST, "-p", `${ports[i]}`, "-k", ""], defer, options);
    const standbys = async (): Promise<number> =>
      Number(
        await run(tool("psql"), [
          primary,
          "-Atc",
          "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'",
        ]),
      );
    await run(initdb, ["-D", "s0", "-U", "postgres", "-A", "trust", "--no-sync"], options);
    appendFileSync(join(directory, "s0", "postgresql.conf"), "synchronous_standby_names = 'ANY 1 (s1, s2)'\n");
    const servers = [startServer(0)];
    await eventually("PostgreSQL answers", async () => (await standbys()) === 0);
    for (const i of [1, 2]) {
      const from = `${primary} application_name=s${i}`;
      await run(tool("pg_basebackup"), ["-d", from, "-D", `s${i}`, "-R", "-c", "fast", "--no-sync"], options);
      servers.push(startServer(i));
    }
    await eventually("two standbys of PostgreSQL", async () => (await standbys()) === 2);
    const version = /\) (\d+)/.exec(await run(initdb, ["--version"]))?.[1] ?? "";
    return { version, access: { kind: "postgres", ports }, pids: pidsOf(servers), offer };
  },
};

const etcd: System = {
  name: "etcd",
  async start(directory, defer) {
    const server = find("etcd");
    if (server === undefined) return "etcd is not on the PATH";
    const ports = await freePortTriples(3);
    const url = (port: number): string => `http://${HOST}:${port}`;
    const members = ports.map((port, i) => `s${i}=${url(port + 1)}`).join(",");
    const servers = ports.map((port, i) => {
      const clients = ["--listen-client-urls", url(port), "--advertise-client-urls", url(port)];
      const peers = ["--listen-peer-urls", url(port + 1), "--initial-advertise-peer-urls", url(port + 1)];
      const own = ["--name", `s${i}`, "--data-dir", join(directory, `s${i}`), "--initial-cluster", members];
      return serve(server, [...own, ...clients, ...peers], defer);
    });
    const leader = (): Promise<ChildProcess> =>
      eventually("a leader of etcd", async () => {
        const metrics = await Promise.all(ports.map(async (port) => (await fetch(`${url(port)}/metrics`)).text()));
        return servers[metrics.findIndex((text) => /^etcd_server_is_leader 1/m.test(text))];
      });
    const first = servers.indexOf(await leader());
    const version = /Version: (\d+\.\d+)/.exec(await run(server, ["--version"]))?.[1] ?? "";
    const killLeader = async (): Promise<void> => void (await leader()).kill("SIGKILL");
    return {
      version,
      access: { kind: "etcd", ports: [...ports.slice(first), ...ports.slice(0, first)] },
      pids: pidsOf(servers),
      offer,
      killLeader,
    };
  },
};

export const PEERS: readonly System[] = [valkey, postgres, etcd];
