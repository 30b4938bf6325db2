/**
 * The command `drumline cluster found` creates a new deployment of several machines, and `drumline cluster grow`
 * extends a single-process deployment to several machines. Both prepare the directory of the first machine, and write
 * the settings that all machines share. They contact no other machine: they store a request in growth.json
 * (growth-file.ts), which `drumline serve` then carries out (growth.ts).
 *
 * Invariants:
 * - Either command may be interrupted anywhere and repeated.
 * - `cluster grow` moves the existing master to a new address. Before that, it marks the directory as part of a
 *   cluster, so that `open` refuses to run the directory as a single process again.
 * - The request is always for the first master in the setting `masters`, and no other master can carry it out. So one
 *   list of masters never creates two deployments.
 */

import { existsSync, realpathSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { parseDocument } from "yaml";
import { readIdentity, shrinkToSurvivors } from "../../../../nodehost/index.js";
import { type LoadedConfig, loadConfig, newDeploymentId } from "../../../../shared/config/index.js";
import { createRealEnv } from "../../../../shared/env/real-env.js";
import { errorText, hasErrorCode, OpError } from "../../../../shared/errors.js";
import { createRealFiles } from "../../../../shared/files/real-files.js";
import { invalidConfig } from "../../../../shared/input/arguments.js";
import { formatHostPort, parseHostPort, parseMasterList, splitCommaList } from "../../../../shared/input/host-port.js";
import { pluralize } from "../../../../shared/text/count.js";
import { MASTER_SHARD_ID } from "../../../../shared/types/ids.js";
import { type Membership, membersOf } from "../../../../shared/types/membership.js";
import {
  lockServeDirectory,
  masterAndHostDirectoriesOf,
  readServeFile,
  writeServeFile,
} from "../../../server/directory.js";
import { DEFAULT_CONFIG_FILE, readConfigFile, readConfigFileEntries } from "../../common/config-file.js";
import { escapeControlChars, quoteForShell } from "../../common/escape.js";
import type { Output } from "../../common/output.js";
import type { Flags } from "../../flags/flag.js";
import type { FOUND_OR_GROW } from "../../flags/local.js";
import { type HostNameResolver, resolveHostName } from "../../process/own-name.js";
import { checkAddressesProtected } from "../../process/port-check.js";
import { checkSettingsForClusterGrow } from "./growth-checks.js";
import { type PendingClusterGrowth, readPendingClusterGrowth, writePendingClusterGrowth } from "./growth-file.js";
import { checkMasterAddresses, FAULT_TOLERANT_VOTERS_MIN, machineOfAddress } from "./machines.js";

const MASTER_PORT = 7400;
const MASTERS_MAX = 7;

/** What the commands `cluster found` and `cluster grow` need besides their flags. */
export interface ClusterCommandContext {
  readonly configPath: string | undefined;
  /** Asks whether to continue despite warnings. Undefined if nobody is there to answer. */
  readonly confirm?: ((question: string) => Promise<boolean>) | undefined;
  readonly resolve?: HostNameResolver;
}

interface Setup {
  readonly data: string;
  /** Raft address of the master in `data`. */
  readonly first: string;
  /** The deployment id in the settings, if they have one. */
  readonly named: number | undefined;
  /**
   * Called just before the irreversible step of `cluster grow`, which marks the directory `data` as part of a cluster
   * and moves its master to the address `first`. May reject to prevent that step. No Drumline process uses the
   * directory at that time.
   */
  readonly beforeMove: (deploymentId: number) => Promise<void>;
}

/**
 * Runs the command `cluster found`, which creates a deployment of several machines, or `cluster grow`, which extends a
 * single-process deployment to several machines. Rejects with DL_ERR_INVALID_CONFIG, DL_ERR_DEPLOYMENT_MISMATCH,
 * DL_ERR_DIRECTORY_LOCKED or DL_ERR_ABORTED.
 */
export async function foundOrGrowCluster(
  output: Output,
  kind: PendingClusterGrowth["kind"],
  flags: Flags<typeof FOUND_OR_GROW>,
  { configPath, confirm, resolve = resolveHostName }: ClusterCommandContext,
): Promise<void> {
  const config = settingsOf(flags, configPath);
  const { values } = config;
  const { data, masters = [], deploymentId: named } = values;
  const [first] = masters;
  if (first === undefined || masters.length < FAULT_TOLERANT_VOTERS_MIN || masters.length > MASTERS_MAX) {
    const expected = `expected ${FAULT_TOLERANT_VOTERS_MIN} to ${MASTERS_MAX}, such as --masters a,b,c: fewer masters cannot survive the loss of a machine`;
    throw invalidConfig(`masters names ${pluralize(masters.length, "machine")}, ${expected}`);
  }
  checkMasterAddresses(masters);
  // Check all machines: each of them would refuse to start, and `cluster grow` cannot be undone.
  const listening = values.listenHost === undefined ? masters : [values.listenHost];
  await checkAddressesProtected(values, listening, async (name) =>
    [await resolve(name)].filter((ip) => ip !== undefined),
  );
  const beforeMove = async (deploymentId: number): Promise<void> => {
    const doubts = await checkSettingsForClusterGrow({ ...config, values: { ...values, deploymentId } }, resolve);
    for (const doubt of doubts) output.note(`warning: ${escapeControlChars(doubt)}`);
    if (doubts.length === 0 || confirm === undefined) return;
    if (await confirm(`After this, ${data} never runs as one process again. Continue? [y/N] `)) return;
    throw new OpError("DL_ERR_ABORTED", `${data} is unchanged`);
  };
  const setup = { data, first, named, beforeMove };
  const deploymentId = kind === "found" ? await idToFound(setup) : await idToGrow(setup);
  const shared: SharedSettings = {
    ...(named === undefined ? { deploymentId } : {}),
    ...(flags.masters === undefined ? {} : { masters }),
    ...(flags.nats === undefined ? {} : { nats: values.nats }),
    ...(flags.tlsDir === undefined ? {} : { tlsDir: flags.tlsDir }),
    ...(flags.insecure === undefined ? {} : { insecure: values.insecure }),
  };
  const path = await withSettingsFile(configPath, shared, () => (kind === "found" ? found : grow)(setup, deploymentId));
  if (output.json) {
    output.object({ kind, deploymentId, masters, data, path });
    return;
  }
  const what = kind === "found" ? "begins in" : "grows from";
  output.line(
    `deployment ${deploymentId} ${what} ${data}, which is the directory of machine ${machineOfAddress(first)}`,
  );
  if (path !== undefined) output.line(`wrote ${path}: copy it to the other machines, but never ${data}`);
  output.line(`on each machine:  npx drumline serve MODULE --data ${quoteForShell(data)} --host NAME`);
  output.line("then, anywhere:   npx drumline cluster status --wait");
}

function settingsOf(flags: Flags<typeof FOUND_OR_GROW>, configPath: string | undefined): LoadedConfig<"serve"> {
  const masters = flags.masters === undefined ? undefined : splitCommaList(flags.masters).map(withPort).join(",");
  const file = configPath === undefined || existsSync(configPath) ? readConfigFile(configPath) : undefined;
  const listed =
    masters ?? process.env["DRUMLINE_MASTERS"] ?? (file && readConfigFileEntries(configPath).get("masters")?.value);
  const [first] = (listed === undefined ? undefined : parseMasterList(listed)) ?? [];
  // Both commands prepare the first master's machine. Set `host` to its name, so that its certificate is loaded.
  const host = first === undefined ? undefined : machineOfAddress(first);
  return loadConfig("serve", { flags: { ...flags, masters, host }, env: process.env, file });
}

/**
 * Adds the default port to an address that has none: "a" becomes "a:7400". A number alone, such as "7500", is left
 * unchanged, because the setting `masters` reads it as a port of this machine.
 */
function withPort(word: string): string {
  if (/^\d+$/.test(word) || parseHostPort(word) !== undefined) return word;
  return /^[^:]*:[^:]*$/.test(word) ? word : formatHostPort(word.replace(/^\[(.*)\]$/, "$1"), MASTER_PORT);
}

async function idToFound({ data, named }: Setup): Promise<number> {
  const stored = await readServeFile(data);
  if (stored?.mode === "single") {
    throw refusal(`${data} holds a deployment of one process: keep its data with drumline cluster grow`);
  }
  const growth = await readPendingClusterGrowth(data);
  if (growth?.kind === "grow" || (growth === undefined && (await hasMaster(data)))) {
    throw refusal(`${data} is a master of deployment ${stored?.deploymentId} already`);
  }
  checkSameId(data, stored?.deploymentId, named);
  return stored?.deploymentId ?? named ?? newDeploymentId(createRealEnv().random);
}

async function idToGrow({ data, named }: Setup): Promise<number> {
  const stored = await readServeFile(data);
  if (stored === undefined || !(await hasMaster(data))) {
    throw refusal(`${data} holds no deployment: check --data, or begin an empty one with drumline cluster found`);
  }
  if (stored.mode === "cluster" && (await readPendingClusterGrowth(data))?.kind !== "grow") {
    throw refusal(`${data} is part of a deployment of several machines already: add masters with drumline master add`);
  }
  checkSameId(data, stored.deploymentId, named);
  return stored.deploymentId;
}

async function hasMaster(data: string): Promise<boolean> {
  return (await readIdentity(createRealFiles(), masterAndHostDirectoriesOf(data).master)) !== undefined;
}

function checkSameId(data: string, stored: number | undefined, named: number | undefined): void {
  if (stored === undefined || named === undefined || stored === named) return;
  const what = `${data} belongs to deployment ${stored}, but the settings have deploymentId ${named}`;
  throw new OpError("DL_ERR_DEPLOYMENT_MISMATCH", what);
}

/**
 * Stores the request to create (found) a deployment in the directory `data`.
 *
 * This also works if `drumline serve` is already running on the directory and waiting for the request. `serve` then
 * holds the directory's lock, but the lock is needed only to write serve.json, which `serve` has already written.
 */
async function found({ data, first }: Setup, deploymentId: number): Promise<void> {
  if ((await readServeFile(data)) === undefined) {
    const lock = await lockServeDirectory(data);
    try {
      if ((await readServeFile(data)) !== undefined) throw refusal(`another process has just begun to use ${data}`);
      await writeServeFile(data, { deploymentId, mode: "cluster" });
    } finally {
      await lock.release();
    }
  }
  const earlier = await readPendingClusterGrowth(data);
  if (earlier?.master === first) return;
  if (earlier !== undefined && (await hasMaster(data))) {
    throw refusal(
      `${data} has run as the master at ${earlier.master}: keep that one first, or begin in an empty directory`,
    );
  }
  await writePendingClusterGrowth(data, {
    version: 1,
    kind: "found",
    master: first,
    step: "order",
    lineageBefore: 0,
    lineage: 0,
  });
}

async function grow({ data, first, beforeMove }: Setup, deploymentId: number): Promise<void> {
  const lock = await lockServeDirectory(data).catch((error: unknown) => {
    if (!hasErrorCode(error, "DL_ERR_DIRECTORY_LOCKED")) throw error;
    error.message += ": stop it first";
    throw error;
  });
  try {
    const place = { dataDir: masterAndHostDirectoriesOf(data).master, shardId: MASTER_SHARD_ID };
    // This dry run changes nothing, and serves only to read the membership at the end of the log. Its target is a dummy
    // address, because `shrinkToSurvivors` rejects a move to the address that the master already has.
    const { before, replicaId } = await shrinkToSurvivors({ ...place, target: "nowhere:0", dryRun: true });
    const earlier = (await readServeFile(data))?.mode === "cluster" ? await readPendingClusterGrowth(data) : undefined;
    const hasMoved = before.voters.get(replicaId) === first;
    if (hasMoved && earlier !== undefined && earlier.step !== "move") return;
    checkAlone(before, data);
    await beforeMove(deploymentId);
    const lineageBefore = earlier?.lineageBefore ?? before.lineage;
    const growth = { version: 1, kind: "grow", master: first, lineageBefore } as const;
    await writePendingClusterGrowth(data, { ...growth, step: "move", lineage: 0 });
    await writeServeFile(data, { deploymentId, mode: "cluster" });
    const { lineage } = hasMoved ? before : (await shrinkToSurvivors({ ...place, target: first })).after;
    await writePendingClusterGrowth(data, { ...growth, step: "order", lineage });
  } finally {
    await lock.release();
  }
}

/**
 * Throws unless shard 0 has exactly one member. Moving the master to a new address removes all other members, so the
 * move is safe only while the master is the sole member.
 */
function checkAlone(membership: Membership, data: string): void {
  const addresses = [...membersOf(membership)].map(([, address]) => address);
  if (addresses.length === 1) return;
  const what = `the master in ${data} cannot move any more, because the masters are ${addresses.join(", ")}`;
  throw refusal(`${what}: keep their order, and change them later with drumline master replace`);
}

function refusal(what: string): OpError {
  return invalidConfig(what);
}

const FILE_HEADER = " One Drumline deployment. Give every machine this file; never make a second one for it.";
/** Other users cannot read a new settings file, because NATS URLs may contain a password. */
const NEW_FILE_MODE = 0o600;

/** The settings that the commands `cluster found` and `cluster grow` write to drumline.yaml. */
interface SharedSettings {
  readonly deploymentId?: number;
  readonly masters?: readonly string[];
  readonly nats?: readonly string[];
  readonly tlsDir?: string;
  readonly insecure?: boolean;
}

/**
 * Adds the settings that all machines share to `drumline.yaml`, and keeps whatever else the file says. Runs `work` only
 * if the file can be written, and changes the file only if `work` succeeds. Resolves to the file's path, or to
 * undefined if there is nothing to add. Rejects with DL_ERR_INVALID_CONFIG, and with the errors of `work`.
 */
async function withSettingsFile(
  configPath: string | undefined,
  settings: SharedSettings,
  work: () => Promise<void>,
): Promise<string | undefined> {
  if (Object.keys(settings).length === 0) {
    await work();
    return undefined;
  }
  const file = configPath === undefined || existsSync(configPath) ? readConfigFile(configPath) : undefined;
  const path = file?.path ?? configPath ?? DEFAULT_CONFIG_FILE;
  const document = parseDocument(file?.text ?? "", { schema: "failsafe" });
  if (file === undefined) document.commentBefore = FILE_HEADER;
  for (const [key, value] of Object.entries(settings)) document.set(key, Array.isArray(value) ? value : String(value));
  const target = file === undefined ? path : realpathSync(path);
  const temporary = `${target}.new`;
  try {
    const mode = file === undefined ? NEW_FILE_MODE : statSync(target).mode;
    writeFileSync(temporary, document.toString(), { mode, flush: true });
  } catch (error) {
    throw invalidConfig(`cannot write ${path}: ${errorText(error)}`);
  }
  try {
    await work();
    renameSync(temporary, target);
  } finally {
    rmSync(temporary, { force: true });
  }
  return path;
}
