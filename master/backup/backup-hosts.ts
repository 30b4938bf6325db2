/** Calls hosts on behalf of one backup or replacement. Chooses a replica for each call, and caches the connections. */

import { decodeValue, type ObjectCall } from "../../nodehost/objects.js";
import { ExportClient } from "../../shared/client/hosts/export-client.js";
import { type ClientAccess, HostClient } from "../../shared/client/index.js";
import type { Timers } from "../../shared/env/env.js";
import { isOpError, OpError } from "../../shared/errors.js";
import { createShardOperationCaller, encodeShardOperationCall } from "../../shared/objects/operations.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import { unreadyText } from "../../shared/types/replica-report.js";
import { CurrentReports } from "../detect/index.js";
import type { PlanView } from "../plan/index.js";
import type { ConsistentCutCalls, PinnedShardState } from "./keyspace-cut.js";
import type { ReplacementCalls } from "./replacer.js";

/** How long to wait for the next piece of an export. */
const EXPORT_MS = 600_000;
/**
 * Timeout of one call, as a fraction of `holdMs`, the longest time for which shards block incoming messages during a
 * backup. The three steps in keyspace-cut.ts (hold, pin, release) get a third of `holdMs` each. Three timeouts of a
 * tenth fit into that third, so a step can try three replicas.
 */
const ATTEMPT_SHARE = 1 / 10;

/** A host from which the state of one shard can be exported. */
export interface ExportSource {
  readonly hostId: HostId;
  /** Yields the description of the export as JSON, and then the bytes of its snapshot. */
  stream(): AsyncIterable<{ readonly description: string; readonly data: Uint8Array }>;
}

/**
 * An export source for an earlier state of a shard. A host has retained (pinned) that state, so that the export is
 * consistent with the states of the keyspace's other shards (keyspace-cut.ts).
 */
export type PinnedExportSource = ExportSource & PinnedShardState;

interface Parts {
  readonly view: () => PlanView;
  readonly access: ClientAccess;
  readonly signal: AbortSignal;
  readonly env: { readonly timers: Timers };
}

/** Calls hosts on behalf of a backup. For each call it chooses one of the shard's replicas. */
export class BackupHosts {
  readonly #view: () => PlanView;
  readonly #access: ClientAccess;
  readonly #signal: AbortSignal;
  readonly #timers: Timers;
  readonly #clients = new Map<string, { readonly client: HostClient; readonly exports: ExportClient }>();
  /** The number of shards that each host has been chosen to export. */
  readonly #exportCounts = new Map<HostId, number>();

  constructor({ view, access, signal, env }: Parts) {
    this.#timers = env.timers;
    this.#view = view;
    this.#access = access;
    this.#signal = signal;
  }

  /**
   * Returns a source that exports the shard's current state, as of the moment when the export starts. It uses no host
   * in `avoided`. Throws if no replica runs. The export fails unless it has all acknowledged writes.
   */
  present(shardId: ShardId, avoided: readonly HostId[]): ExportSource {
    const { hostId, exports } = this.#chooseExporter(shardId, avoided);
    return { hostId, stream: () => this.#stream(exports, { shardId }) };
  }

  /** Returns a source that exports whatever the most advanced running replica has, even without a quorum. */
  stale(shardId: ShardId): ExportSource {
    const { hostId, exports } = this.#choose(shardId, 0);
    return { hostId, stream: () => this.#stream(exports, { shardId, stale: true }) };
  }

  /**
   * Returns a source that exports the shard's current state, as the method `present` does, but always from the replica
   * on the host `hostId`.
   */
  on(shardId: ShardId, hostId: HostId): ExportSource {
    const hostIds = this.#running(shardId).map((replica) => replica.hostId);
    return this.present(
      shardId,
      hostIds.filter((other) => other !== hostId),
    );
  }

  /**
   * Streams an export from a host. Aborts if the backup is aborted, or if the host sends nothing for `EXPORT_MS`,
   * because a stalled export would block all other backups.
   */
  async *#stream(exports: ExportClient, request: Parameters<ExportClient["stream"]>[0]) {
    this.#signal.throwIfAborted();
    const silent = new AbortController();
    const watch = () => this.#timers.after(EXPORT_MS, () => silent.abort());
    const leave = (): void => silent.abort();
    this.#signal.addEventListener("abort", leave);
    let timer = watch();
    try {
      for await (const part of exports.stream(request, silent.signal)) {
        timer.cancel();
        yield part;
        timer = watch();
      }
    } catch (error) {
      if (!silent.signal.aborted) throw error;
    } finally {
      timer.cancel();
      this.#signal.removeEventListener("abort", leave);
    }
    this.#signal.throwIfAborted();
    if (silent.signal.aborted) throw new OpError("DL_ERR_TIMEOUT", `the host has sent nothing for ${EXPORT_MS} ms`);
  }

  /** True if the shard has a running replica with data on a host that is not in `hostIds`. */
  hasOther(shardId: ShardId, hostIds: readonly HostId[]): boolean {
    return this.#running(shardId).some(({ hostId }) => !hostIds.includes(hostId));
  }

  /** Lets a shard of a restored keyspace run its alarms and messages, which are paused after a restore. */
  async resume(shardId: ShardId, attempt: number, timeoutMs: number): Promise<void> {
    await this.#choose(shardId, attempt).client.callObject(encodeShardOperationCall(shardId, "resume", undefined), {
      timeoutMs,
    });
  }

  /** Returns a sample of the shard's object keys: the first page of keys of each object type. */
  async someKeys(shardId: ShardId, timeoutMs: number): Promise<string[]> {
    const { client } = this.#choose(shardId, 0);
    const operate = createShardOperationCaller((call) => client.callObject(call, { timeoutMs }));
    const types = Object.keys((await operate(shardId, "status", undefined)).objects);
    return (await Promise.all(types.map((type) => operate(shardId, "keys", { type, after: undefined })))).flat();
  }

  cutPort(holdMs: number): ConsistentCutCalls<PinnedExportSource> {
    const limit = { timeoutMs: Math.ceil(holdMs * ATTEMPT_SHARE) };
    const operate = async (call: ObjectCall, attempt: number): Promise<unknown> =>
      decodeValue((await this.#choose(call.shardId, attempt).client.callObject(call, limit)).value);
    return {
      hold: (shardId, hold, attempt) => operate(encodeShardOperationCall(shardId, "hold", hold), attempt),
      release: async (shardId, id, attempt) =>
        (await operate(encodeShardOperationCall(shardId, "release", { id }), attempt)) === true,
      pin: async (shardId, attempt) => {
        const { hostId, client, exports } =
          attempt === 0 ? this.#chooseExporter(shardId) : this.#choose(shardId, attempt);
        const { index, close } = await client.pinState(shardId, limit);
        return { hostId, stream: () => this.#stream(exports, { shardId, pinnedIndex: index }), close };
      },
    };
  }

  replacementPort(): ReplacementCalls {
    return {
      confirmQuorum: async (shardId, attempt, timeoutMs) => {
        await this.#choose(shardId, attempt)
          .client.catchUpForExport(shardId, { timeoutMs })
          .catch((error: unknown) => {
            // The advice in that error is about exports.
            throw isOpError(error) && error.code === "DL_ERR_SHARD_NOT_READY" ? new OpError(error.code) : error;
          });
      },
      // Only the leader runs effects. It answers after it has applied the seal itself, and so has stopped them.
      seal: async (shardId, attempt, timeoutMs) => {
        const followers = this.#running(shardId).flatMap(({ hostId, leads }) => (leads ? [] : hostId));
        await this.#choose(shardId, attempt, followers).exports.changeSeal(shardId, "seal", timeoutMs);
      },
      activate: async (shardId, attempt, timeoutMs) => {
        await this.#choose(shardId, attempt).exports.changeSeal(shardId, "activate", timeoutMs);
        await this.resume(shardId, attempt, timeoutMs).catch((error: unknown) => {
          // A shard without objects has nothing to resume.
          if (!isOpError(error) || error.code !== "DL_ERR_INVALID_OPERATION") throw error;
        });
      },
      close: () => this.close(),
    };
  }

  close(): void {
    for (const { client, exports } of this.#clients.values()) {
      client.close();
      exports.close();
    }
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /**
   * Chooses the replica for an attempt. The first attempt goes to the replica with the highest applied index,
   * preferring a follower in a tie. Later attempts cycle through the replicas in the order of their ids. The order by
   * applied index could change with each host report, so retries in that order might keep choosing the same replica.
   */
  #choose(shardId: ShardId, attempt: number, avoided: readonly HostId[] = []) {
    const running = this.#running(shardId).filter(({ hostId }) => !avoided.includes(hostId));
    if (attempt === 0) running.sort((a, b) => b.applied - a.applied || Number(a.leads) - Number(b.leads));
    else running.sort((a, b) => a.replicaId - b.replicaId);
    return this.#connect(running[attempt % running.length]);
  }

  /**
   * Chooses the replica that exports a shard. Any replica will do, because it first waits for a read index. A host gives
   * exports only a share of its time, so they are spread over the hosts whose replicas keep up.
   */
  #chooseExporter(shardId: ShardId, avoided: readonly HostId[] = []) {
    const countOf = ({ hostId }: { hostId: HostId }): number => this.#exportCounts.get(hostId) ?? 0;
    const [chosen] = this.#running(shardId)
      .filter(({ hostId }) => !avoided.includes(hostId))
      .sort((a, b) => +a.mayLag - +b.mayLag || countOf(a) - countOf(b) || +a.leads - +b.leads);
    if (chosen !== undefined) this.#exportCounts.set(chosen.hostId, countOf(chosen) + 1);
    return this.#connect(chosen);
  }

  #connect(chosen: { readonly hostId: HostId; readonly apiAddress: string } | undefined) {
    this.#signal.throwIfAborted();
    if (chosen === undefined) throw new OpError("DL_ERR_UNREACHABLE", "no reachable host runs a replica with data");
    const { hostId, apiAddress } = chosen;
    const clients = this.#clients.get(apiAddress) ?? {
      client: new HostClient(apiAddress, this.#access),
      exports: new ExportClient(apiAddress, this.#access),
    };
    this.#clients.set(apiAddress, clients);
    return { hostId, ...clients };
  }

  #running(shardId: ShardId) {
    const view = this.#view();
    return new CurrentReports(view).replicasOf(shardId).flatMap(({ hostId, info }) => {
      const apiAddress = view.db.hosts.get(hostId)?.apiAddress ?? "";
      if (info === undefined || info.fault !== "" || info.role === "witness" || apiAddress === "") return [];
      const { replicaId, applied, isLeader: leads, role, leaderId, trouble } = info;
      const mayLag = role !== "voter" || leaderId === 0 || trouble !== undefined || unreadyText(info) !== "";
      return [{ hostId, apiAddress, replicaId, applied, leads, mayLag }];
    });
  }
}
