/** What all calls of a MasterClient share: the check of their options, their timeouts, and polling. */
import { sleep } from "../../env/plain-env.js";
import { OpError } from "../../errors.js";
import { invalidArgument } from "../../input/arguments.js";
import { CALL_OPTIONS, type OptionTable } from "../../input/option-table.js";
import type { ShardId } from "../../types/ids.js";
import type { ClientCallOptions } from "../hosts/host-client.js";
import { type CallMastersFunction, localUserAtHostname, lookUpShardId, type MasterCallSender } from "./index.js";
import { MASTER_OPTIONS } from "./master-options.js";
import type { AuditOptions, OrderOptions, ShardRef, WaitOptions } from "./master-types.js";

const DEFAULT_TIMEOUT_MS = 10_000;
const DEFAULT_WAIT_MS = 60_000;
/** Interval between two polls of the masters. */
export const MASTER_POLL_MS = 500;

/** What all calls of a MasterClient share: the connections, the check of options, the default timeout, and polling. */
export class MasterLink {
  readonly calls: MasterCallSender;
  readonly timeoutMs: number;

  constructor(calls: MasterCallSender, options: { readonly timeoutMs?: number } | undefined) {
    MASTER_OPTIONS.client.check("MasterClient", options);
    this.calls = calls;
    this.timeoutMs = options?.timeoutMs ?? DEFAULT_TIMEOUT_MS;
  }

  /** Checks the options of a call, and returns the function that sends its requests. */
  ask(
    options: ClientCallOptions | undefined,
    table: Pick<OptionTable<object>, "check"> = CALL_OPTIONS,
  ): CallMastersFunction {
    table.check("MasterClient", options);
    const { timeoutMs = this.timeoutMs, signal } = options ?? {};
    return (method, request) => this.calls.call(method, request, { timeoutMs, signal });
  }

  /**
   * Calls `poll` repeatedly until `poll` returns `done`. Unless `failFast` is set, polling continues while the masters
   * are unavailable or have no leader.
   *
   * If the caller has set `timeoutMs`, that timeout limits the whole wait. Otherwise the default timeout applies, and
   * it restarts whenever `poll` returns a higher `progress` than the time before.
   */
  async until<T>(
    options: WaitOptions<never> | undefined,
    poll: () => Promise<{ readonly done: T } | { readonly waits: string; readonly progress?: number }>,
  ): Promise<T> {
    const { timeoutMs = DEFAULT_WAIT_MS, signal, failFast } = options ?? {};
    let endMs = performance.now() + timeoutMs;
    let progress = 0;
    let waits = "no master answered";
    for (;;) {
      const found = await (failFast === true ? poll() : ignoreMastersUnavailable(poll));
      if (found !== undefined) {
        if ("done" in found) return found.done;
        waits = found.waits;
        if (options?.timeoutMs === undefined && (found.progress ?? 0) > progress) endMs = performance.now() + timeoutMs;
        progress = found.progress ?? 0;
      }
      if (signal?.aborted === true) throw new OpError("DL_ERR_ABORTED");
      if (performance.now() + MASTER_POLL_MS >= endMs) throw new OpError("DL_ERR_TIMEOUT", `${timeoutMs} ms; ${waits}`);
      await sleep(MASTER_POLL_MS, signal);
    }
  }
}

/** Derives the options of a single poll request from the options of a call that waits by polling. */
export function pollCallOptions(options: WaitOptions<never> | undefined): ClientCallOptions {
  const { timeoutMs, signal, failFast } = options ?? {};
  return { ...(timeoutMs === undefined || failFast === true ? {} : { timeoutMs }), ...(signal && { signal }) };
}

/** The error codes which only mean that no master is available at the moment. */
const SILENT: readonly string[] = ["DL_ERR_UNREACHABLE", "DL_ERR_NOT_LEADER", "DL_ERR_TIMEOUT", "DL_ERR_WARMING_UP"];

/** Returns the result of `poll`, or undefined if it fails because no master is available. */
export async function ignoreMastersUnavailable<T>(poll: () => Promise<T>): Promise<T | undefined> {
  try {
    return await poll();
  } catch (error) {
    if (error instanceof OpError && SILENT.includes(error.code)) return undefined;
    throw error;
  }
}

/** Returns the id of a shard that is given by id or by name. Only a string is looked up on the masters. */
export async function resolveShardRef(ask: CallMastersFunction, shard: ShardRef): Promise<ShardId> {
  if (typeof shard === "string") return await lookUpShardId(ask, shard);
  if (Number.isSafeInteger(shard) && shard > 0) return shard;
  throw invalidArgument(`shard is ${shard}, expected an id or a name`);
}

/**
 * Resolves shard names to ids. Rejects an empty list, which the masters would read as "all shards".
 *
 * `all` completes the error message, and says what the call does without a list. For example, "compare all" gives the
 * advice "leave it out to compare all".
 */
export async function resolveShardRefs(
  ask: CallMastersFunction,
  shards: readonly ShardRef[] | undefined,
  all: string,
): Promise<ShardId[]> {
  if (shards?.length === 0)
    throw invalidArgument(`shards is empty: name at least one shard, or leave it out to ${all}`);
  return await Promise.all((shards ?? []).map((shard) => resolveShardRef(ask, shard)));
}

/** Returns the fields of a request that record the reason and the author of a change in the masters' history. */
export function auditRequestFields(options: AuditOptions | undefined) {
  return { reason: options?.reason ?? "", by: options?.by ?? localUserAtHostname() };
}

/** Returns the request fields `reason` and `by`, which go into the masters' history, and `dryRun`. */
export function auditAndDryRunFields(options: OrderOptions | undefined) {
  return { ...auditRequestFields(options), dryRun: options?.dryRun === true };
}
