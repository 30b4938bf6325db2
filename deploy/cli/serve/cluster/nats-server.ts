/**
 * Runs `nats-server` beside a master, for deployments whose settings name no NATS servers. The servers of all masters
 * form one cluster. If TLS is configured, the server uses the machine's certificate, and accepts only peers that have a
 * certificate.
 */
import { spawn, spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { delimiter, join, resolve } from "node:path";
import type { MutualTls } from "../../../../shared/access/tls/index.js";
import type { Logger } from "../../../../shared/env/env.js";
import { OpError, systemErrorCode } from "../../../../shared/errors.js";
import { formatHostPort, parseHostPort, withPortOffset } from "../../../../shared/input/host-port.js";
import type { ChildHandle, ChildListener, StartChild } from "../../../../shared/instances/index.js";
import { readLines } from "../../common/read-lines.js";
import { NATS_PORT_OFFSETS } from "./machines.js";
import { checkPortBindable } from "./ports.js";

const PROGRAM = "nats-server";
/**
 * A shell command that runs the server, and stops the server when the shell's standard input closes. That input is a
 * pipe from this process, so it closes when this process ends, even by SIGKILL. The server therefore does not outlive
 * this process.
 */
const TETHER = `exec 3<&0; (read _ <&3; kill -INT $$) >/dev/null 2>&1 & exec ${PROGRAM} -c "$1"`;
/** Interval of the check for renewed certificates. Hosts reload their certificates at the same interval. */
const RENEWAL_MS = 10_000;
const TLS_TIMEOUT_S = 5;
/** Folders that are appended to PATH. Debian installs nats-server in /usr/sbin, which is on the PATH of root only. */
const SYSTEM_FOLDERS = ["/usr/local/sbin", "/usr/sbin"];

/** The settings of one nats-server: where it listens, and with which other servers it forms a cluster. */
export interface NatsServerOptions {
  /** Raft addresses of all masters. */
  readonly masters: readonly string[];
  /** Raft address of the master on this machine. */
  readonly own: string;
  readonly listenHost: string;
  readonly tls: MutualTls | undefined;
  /** The directory in which the server's configuration file is written. */
  readonly directory: string;
  readonly logger: Logger;
}

/** Returns the URLs of the NATS servers that run beside these masters. */
export function deriveNatsUrls(masters: readonly string[]): string[] {
  return masters.map((address) => `nats://${withPortOffset(address, NATS_PORT_OFFSETS.clients)}`);
}

function environment(): NodeJS.ProcessEnv {
  const { PATH = "/usr/bin:/bin" } = process.env;
  return { ...process.env, PATH: [PATH, ...SYSTEM_FOLDERS].join(delimiter) };
}

/** Throws DL_ERR_INVALID_CONFIG if the program is not installed, and DL_ERR_SYSTEM_BUSY if no process can start now. */
export function checkNatsServerInstalled(): void {
  const { error } = spawnSync(PROGRAM, ["--version"], { stdio: "ignore", env: environment() });
  if (error === undefined) return;
  if (["EAGAIN", "ENOMEM", "EMFILE", "ENFILE"].includes(systemErrorCode(error) ?? "")) {
    throw new OpError("DL_ERR_SYSTEM_BUSY", `cannot run ${PROGRAM} (${error.message})`);
  }
  const todo = "install it, for example with apt install nats-server, or name running servers in the setting nats";
  throw new OpError("DL_ERR_INVALID_CONFIG", `cannot run ${PROGRAM} (${error.message}): ${todo}`);
}

/**
 * Writes the configuration, and resolves to the function with which a Supervisor starts the server. Rejects with
 * DL_ERR_ADDRESS_IN_USE or DL_ERR_INVALID_ADDRESS, which the server itself would report only as text.
 */
export async function prepareNatsServer(options: NatsServerOptions): Promise<StartChild> {
  const masterPort = parseHostPort(options.own)?.port ?? 0;
  for (const offset of Object.values(NATS_PORT_OFFSETS))
    await checkPortBindable(options.listenHost, masterPort + offset, PROGRAM);
  const path = join(options.directory, "nats.conf");
  writeFileSync(path, `${JSON.stringify(configOf(options), null, 2)}\n`);
  return (_instance, listener) => start(path, options, listener);
}

function configOf({ masters, own, listenHost, tls }: NatsServerOptions): object {
  const listen = (offset: number): string => formatHostPort(listenHost, (parseHostPort(own)?.port ?? 0) + offset);
  const files = tls && {
    ca_file: resolve(tls.caFile),
    cert_file: resolve(tls.certFile),
    key_file: resolve(tls.keyFile),
  };
  const secured = files === undefined ? {} : { tls: { ...files, verify: true, timeout: TLS_TIMEOUT_S } };
  const others = masters.filter((address) => address !== own);
  const routes = others.map((address) => `nats://${withPortOffset(address, NATS_PORT_OFFSETS.routes)}`);
  // NATS servers tell each other about further servers to connect to. `advertise` makes this server known by its
  // machine's name. Otherwise its peers would connect to its IP address, which its certificate does not contain.
  const advertise = withPortOffset(own, NATS_PORT_OFFSETS.routes);
  return {
    server_name: own,
    listen: listen(NATS_PORT_OFFSETS.clients),
    logtime: false,
    ...secured,
    cluster: {
      name: "drumline",
      listen: listen(NATS_PORT_OFFSETS.routes),
      advertise,
      no_advertise: true,
      routes,
      ...secured,
    },
  };
}

function start(path: string, { tls, logger }: NatsServerOptions, listener: ChildListener): ChildHandle {
  // Detach the server, so that Ctrl-C in the terminal does not stop it before the hosts have stopped.
  const child = spawn("/bin/sh", ["-c", TETHER, PROGRAM, path], {
    detached: true,
    env: environment(),
    stdio: ["pipe", "ignore", "pipe"],
  });
  child.stdin.on("error", () => {});
  void readLines(child.stderr, (line) => {
    const [, level = "FTL", text = line] = /^\[\d+\] \[(\w+)\] (.*)$/s.exec(line) ?? [];
    if (text === "Server is ready") listener.ready(undefined);
    if (level === "FTL") listener.failed(new OpError("DL_ERR_INVALID_CONFIG", `${PROGRAM}: ${text}`));
    // A probe of the port hangs up before the handshake. The server logs that as a failure, which is harmless.
    const isNoise = level === "INF" || /TLS handshake error: (EOF|.*reset by peer)/.test(text);
    logger[isNoise ? "debug" : "warn"]({ text }, PROGRAM);
  });
  let certificates = certificatesOf(tls);
  const renewal = setInterval(() => {
    const now = certificatesOf(tls);
    if (now !== certificates) child.kill("SIGHUP");
    certificates = now;
  }, RENEWAL_MS).unref();
  child.once("error", (error) => listener.failed(error));
  child.once("close", (code, signal) => {
    clearInterval(renewal);
    listener.exited({ code, signal });
  });
  return { send: () => {}, release: () => void child.kill("SIGINT"), kill: () => void child.kill("SIGKILL") };
}

function certificatesOf(tls: MutualTls | undefined): string {
  try {
    return tls === undefined ? "" : [tls.caFile, tls.certFile, tls.keyFile].map((file) => readFileSync(file)).join();
  } catch {
    return "";
  }
}
