/**
 * The private sockets of a deployment in one process. They are in the `run` subdirectory of the data directory. Only
 * the owner may enter `run`, so the sockets need no certificates. If that path cannot hold a socket, `run` is a link to
 * a temporary directory. CLI commands load this file, so it must stay small.
 */
import { existsSync, realpathSync } from "node:fs";
import { lstat, mkdir, mkdtemp, readlink, rm, rmdir, symlink } from "node:fs/promises";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { errorText, OpError, systemErrorCode } from "../../shared/errors.js";
import { unixSocketAddress } from "../../shared/input/host-port.js";

const RUN = "run";
const MASTER = "master.sock";
const HOST = "host.sock";
/** Maximum length of a socket path on macOS; Linux allows 107. Node may truncate a longer path without an error. */
const PATH_BYTES_MAX = 103;

/** The Unix socket addresses of the master's and the host's gRPC APIs in a single-process deployment. */
export interface UnixSocketAddresses {
  readonly master: string;
  readonly host: string;
  remove(): Promise<void>;
}

/**
 * Prepares an empty directory for the Unix sockets, and returns their addresses. The servers create the sockets when
 * they listen. The caller holds the lock of `data`.
 */
export async function prepareSocketDirectory(data: string): Promise<UnixSocketAddresses> {
  const run = join(realpathSync(data), RUN);
  await removeRun(run);
  await mkdir(run, { mode: 0o700 });
  let folder = run;
  if (!(await holdsSockets(run))) {
    await rmdir(run);
    // Use the system's temporary directory, or /tmp if a socket path in TMPDIR is unusable, for example too long.
    folder = await mkdtemp(join(isUsable(join(tmpdir(), "drumline-XXXXXX")) ? tmpdir() : "/tmp", "drumline-"));
    await symlink(folder, run);
  }
  const [master, host] = [unixSocketAddress(join(folder, MASTER)), unixSocketAddress(join(folder, HOST))];
  return { master, host, remove: () => removeRun(run) };
}

/**
 * Returns the admin API address of the process that runs on the directory `data`. Throws DL_ERR_UNREACHABLE if there is
 * no such process.
 */
export function resolveMasterSocketAddress(data: string): string {
  const path = join(data, RUN, MASTER);
  try {
    return unixSocketAddress(realpathSync(path));
  } catch (error) {
    let what = `cannot use ${path}, which only its owner may access: ${errorText(error)}`;
    if (systemErrorCode(error) !== "EACCES") {
      what = existsSync(join(data, "serve.json"))
        ? `no deployment of one process runs on ${data}: start it, or give the addresses of the masters`
        : `${data} is not a data directory of drumline serve or open()`;
    }
    throw new OpError("DL_ERR_UNREACHABLE", what, { outcome: "rejected" });
  }
}

/**
 * True if a socket path in this folder is short enough, and has no control characters or commas. A comma would split
 * the address in a comma-separated list of addresses.
 */
function isUsable(folder: string): boolean {
  return Buffer.byteLength(join(folder, MASTER)) <= PATH_BYTES_MAX && !/[,\p{C}\p{Zl}\p{Zp}]/u.test(folder);
}

/**
 * Tests whether a socket can be created in this folder. Some file systems do not support sockets, such as the folders
 * that a virtual machine shares with its host.
 */
function holdsSockets(folder: string): Promise<boolean> {
  if (!isUsable(folder)) return Promise.resolve(false);
  return new Promise((resolve) => {
    const server = createServer().once("error", () => resolve(false));
    server.listen({ path: join(folder, MASTER), exclusive: true }, () => server.close(() => resolve(true)));
  });
}

/**
 * Removes `run`, which is the socket directory or a link to it. No files other than the two sockets are deleted from
 * that directory.
 *
 * If the data directory is a copy, its link may lead to the sockets of a process that still runs on the original. In
 * that case only the link is removed.
 */
async function removeRun(run: string): Promise<void> {
  const found = await lstat(run).catch(() => undefined);
  if (found === undefined) return;
  const folder = found.isSymbolicLink() ? await readlink(run) : run;
  if (folder === run || !(await answers(join(folder, MASTER)))) {
    for (const name of [MASTER, HOST]) await rm(join(folder, name), { force: true }).catch(() => {});
    await rmdir(folder).catch(() => {});
  }
  if (folder !== run) await rm(run);
  else if (existsSync(run)) {
    throw new OpError("DL_ERR_INVALID_CONFIG", `${run} is needed for sockets, and holds other files: move them away`);
  }
}

function answers(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path).once("error", () => resolve(false));
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
  });
}
