/**
 * Determines the NATS servers and the deployment id of a NodeHost process. Configured values take precedence. With the
 * setting `masters`, the masters are asked for the missing values. Without that setting, the deployment id is
 * requested over NATS.
 *
 * Invariant: a host with the setting `masters` never takes its deployment id from NATS, because the masters of another
 * deployment may answer there.
 *
 * Invariant: only a new host without a deployment id waits for a master. A host that knows its deployment id starts
 * immediately, with the NATS servers that the masters named most recently, or with the default server. Whenever the
 * host reaches none of these servers, it asks the masters again.
 */
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { discoverDeployment, readIdentity } from "../../../nodehost/index.js";
import { Access } from "../../../shared/access/index.js";
import { type Bus, natsUrlWithoutCredentials, withMessageSigning } from "../../../shared/bus/index.js";
import type { NodeHostConfig } from "../../../shared/config/index.js";
import { type Env, pause } from "../../../shared/env/env.js";
import { errorText, isOpError, OpError } from "../../../shared/errors.js";
import { createRealFiles } from "../../../shared/files/real-files.js";
import { parseHostPort, withPortOffset } from "../../../shared/input/host-port.js";
import { tlsAndTokenOptionsOf } from "../../server/settings.js";
import { tryFetchMasterStatus } from "./find-shard-zero.js";
import { connectBus } from "./process-setup.js";

const ASK_BUS_MS = 2_000;
const PAUSE_MS = 250;
/** This file in the data directory lists the NATS servers that the masters named most recently, one per line. */
const SERVERS_FILE = "nats-servers";

/** The options of `joinDeployment`. */
export interface JoinDeploymentOptions {
  readonly values: NodeHostConfig;
  /** True if `values.nats` was configured, and false if it is only the default. */
  readonly hasNats: boolean;
  readonly env: Env;
  readonly signal: AbortSignal;
  readonly note: (text: string) => void;
}

/** The result of `joinDeployment`: a host's connection to NATS, and the id of its deployment. */
export interface JoinedDeployment {
  /** The connection to NATS. The caller must close it. */
  readonly bus: Bus;
  readonly deploymentId: number;
  /** To be called when the host has opened its data directory. */
  readonly onOpen: () => void;
}

interface Answer {
  readonly deploymentId: number;
  /** The NATS servers that the masters name. The list is empty if they name none, or were asked over NATS. */
  readonly servers: readonly string[];
}

/**
 * Determines the deployment id, and connects to NATS. Rejects with DL_ERR_DEPLOYMENT_MISMATCH, DL_ERR_INVALID_CONFIG or
 * DL_ERR_ABORTED.
 */
export async function joinDeployment(options: JoinDeploymentOptions): Promise<JoinedDeployment> {
  const { values, env, hasNats } = options;
  const stored = (await readIdentity(createRealFiles(), values.data))?.deploymentId;
  const masters = new Masters(options);
  const known = values.deploymentId ?? stored;
  const answer = known === undefined ? await untilNamed(options, masters) : undefined;
  const deploymentId = known ?? answer?.deploymentId ?? 0;
  if (hasNats || values.masters === undefined) {
    return { bus: connectBus(values, env, "nodehost"), deploymentId, onOpen: () => {} };
  }
  const path = join(values.data, SERVERS_FILE);
  const first = stored === undefined ? (answer?.servers ?? (await masters.serversOf(deploymentId))) : readServers(path);
  // A host that starts with the default NATS server keeps that server in its list, even after the masters name others.
  // The default server may be the only one that this machine reaches.
  const defaults = first.length === 0 ? values.nats : [];
  let named = first;
  let isOpen = false;
  const remember = (): void => {
    if (isOpen && defaults.length === 0) writeServers(path, named, env);
  };
  const findServers = async (): Promise<readonly string[]> => {
    const servers = await masters.serversOf(deploymentId);
    if (servers.length > 0) named = servers;
    remember();
    return [...new Set([...named, ...defaults])];
  };
  const bus = connectBus({ ...values, nats: [...first, ...defaults] }, env, "nodehost", findServers);
  const onOpen = (): void => {
    isOpen = true;
    remember();
  };
  return { bus, deploymentId, onOpen };
}

/** Waits until a master reports the deployment id: one of those in `masters`, or else any master on NATS. */
async function untilNamed({ values, env, signal, note }: JoinDeploymentOptions, masters: Masters): Promise<Answer> {
  const mutualTls = tlsAndTokenOptionsOf(values)?.mutualTls;
  const bus = masters.apiAddresses.length === 0 ? connectBus(values, env, "nodehost") : undefined;
  const ask = async (): Promise<Answer> => {
    if (bus === undefined) return await masters.ask();
    const signed = withMessageSigning(bus, { mutualTls, signatures: values.controlSignatures, env });
    return { deploymentId: await discoverDeployment(signed, env, { timeoutMs: ASK_BUS_MS, signal }), servers: [] };
  };
  let said = false;
  try {
    while (!signal.aborted) {
      try {
        return await ask();
      } catch (error) {
        if (!isOpError(error) || error.code === "DL_ERR_DEPLOYMENT_MISMATCH") throw error;
        if (!said) note(`waiting for a master to name the deployment (${errorText(error)})`);
        said = true;
      }
      await pause(env.timers, PAUSE_MS, signal);
    }
  } finally {
    await bus?.close();
  }
  throw new OpError("DL_ERR_ABORTED", "told to stop before a master named the deployment");
}

/** Queries the masters that are listed in the setting `masters`. */
class Masters {
  readonly apiAddresses: readonly string[];
  readonly #env: Env;
  readonly #access: Access;
  #lastWarning = "";

  constructor({ values, env }: JoinDeploymentOptions) {
    this.apiAddresses = (values.masters ?? []).map((address) => withPortOffset(address, 1));
    this.#env = env;
    this.#access = new Access({
      tls: values.masters === undefined ? undefined : tlsAndTokenOptionsOf(values)?.mutualTls,
    });
  }

  /**
   * Asks the masters for the deployment id and NATS servers. Rejects with DL_ERR_UNREACHABLE if none answers, and
   * with DL_ERR_DEPLOYMENT_MISMATCH if they belong to several deployments.
   */
  async ask(): Promise<Answer> {
    const answers = await this.#answers();
    const ids = [...new Set(answers.map(({ deploymentId }) => deploymentId))];
    if (ids.length > 1) {
      const what = `masters lists masters of the deployments ${ids.join(" and ")}; correct it, or give deploymentId`;
      throw new OpError("DL_ERR_DEPLOYMENT_MISMATCH", what);
    }
    if (ids[0] !== undefined) return { deploymentId: ids[0], servers: serversIn(answers) };
    const what = `no master answers at ${this.apiAddresses.join(", ")}; start one, or give deploymentId and nats`;
    throw new OpError("DL_ERR_UNREACHABLE", what);
  }

  /** The NATS servers of this deployment. If no master names any, the log says why. */
  async serversOf(deploymentId: number): Promise<readonly string[]> {
    const answers = await this.#answers();
    const own = answers.filter((answer) => answer.deploymentId === deploymentId);
    const servers = serversIn(own);
    let why = "";
    if (answers.length === 0) why = `no master answers at ${this.apiAddresses.join(", ")}`;
    else if (own.length === 0)
      why = `the masters belong to deployment ${answers[0]?.deploymentId}, not ${deploymentId}`;
    else if (servers.length === 0) why = "the masters name none; give this host the setting nats";
    if (why !== "" && why !== this.#lastWarning) this.#env.logger.warn({}, `cannot learn the NATS servers: ${why}`);
    this.#lastWarning = why;
    return servers;
  }

  async #answers(): Promise<Answer[]> {
    const answers = await Promise.all(
      this.apiAddresses.map(async (address) => {
        const status = await tryFetchMasterStatus(address, this.#access);
        if (status === undefined) return [];
        const master = parseHostPort(address)?.host;
        const servers = status.natsServers.flatMap((server) => [
          natsUrlWithoutCredentials(server, master),
          natsUrlWithoutCredentials(server),
        ]);
        return [{ deploymentId: status.deploymentId, servers: servers.filter((server) => server !== undefined) }];
      }),
    );
    return answers.flat();
  }
}

function serversIn(answers: readonly Answer[]): string[] {
  return [...new Set(answers.flatMap(({ servers }) => servers))];
}

function readServers(path: string): string[] {
  try {
    return readFileSync(path, "utf8")
      .split("\n")
      .flatMap((line) => natsUrlWithoutCredentials(line) ?? []);
  } catch {
    return [];
  }
}

/**
 * Stores the NATS servers for the next start. A failure is only logged: without the file, the next start asks the
 * masters.
 */
function writeServers(path: string, servers: readonly string[], { logger }: Env): void {
  if (readServers(path).join() === servers.join()) return;
  try {
    writeFileSync(`${path}.new`, `${servers.join("\n")}\n`, { flush: true });
    renameSync(`${path}.new`, path);
  } catch (error) {
    logger.warn({ path, error: errorText(error) }, "cannot store the addresses of the NATS servers");
  }
}
