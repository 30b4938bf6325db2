/**
 * Decides whether a host has the capacity for a replica. Repairs, drains, balancing, moves off nearly full hosts,
 * splits, admin requests and `status` all use `CapacityTracker`.
 *
 * - A snapshot transfer that is planned or in flight counts with its full size, even if the usage in the target host's
 *   report already includes the part that has arrived.
 * - A host that does not report a resource counts as having enough of it.
 * - If a shard's size is unknown, a repair of that shard may choose any host, because the host itself aborts a transfer
 *   that does not fit.
 */
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import type { LeaderClaim, ReportView } from "../../detect/index.js";
import {
  type CapacityThresholdName,
  DISK_RESOURCE,
  HOST_RESOURCES,
  type HostResource,
  type HostResourceName,
  type HostResourceUsage,
  type ReplicaResourceNeed,
  UNKNOWN_RESOURCE_NEED,
} from "./resources.js";

/** A disk with less free space than this gets new replicas only as a last resort. */
const LOW_BYTES = 256 * 1024 * 1024;

/** The resource of which a host has too little for a new replica. */
export interface ResourceShortage {
  readonly resource: HostResource;
  /** The replica would fit without the transfers that are in flight, so the answer may change when they end. */
  readonly isTemporary: boolean;
}

/** The use of one resource on one host, including what this pass has reserved. */
interface Account {
  readonly resource: HostResource;
  readonly gauge: HostResourceUsage;
  /** The total bytes that the incoming replicas will use once their planned and in-flight transfers have finished. */
  restBytes: number;
  /** The total bytes that the planned and in-flight transfers need at their peak. */
  peakBytes: number;
  /** The size of the replicas that a forecast treats as already moved here. */
  assumedBytes: number;
}

/** The disk and heap use of all hosts, including what the current planning pass has reserved. */
export class CapacityTracker {
  readonly #reports: ReportView;
  readonly #accounts = new Map<HostId, readonly Account[]>();
  /** Caches the last lookup, because a placement asks about one shard for many hosts. */
  #leader: { readonly shardId: ShardId; readonly claim: LeaderClaim | undefined } | undefined;

  constructor(reports: ReportView) {
    this.#reports = reports;
  }

  /**
   * Returns the resource whose use would exceed the threshold `mark` if this host took a replica of the shard. Returns
   * undefined if the replica fits.
   */
  lackOf(hostId: HostId, shardId: ShardId, mark: CapacityThresholdName): ResourceShortage | undefined {
    let lack: ResourceShortage | undefined;
    for (const account of this.#accountsOf(hostId)) {
      const { resource } = account;
      const need = this.#needOf(resource, shardId);
      if (need === undefined || (need.peakBytes === 0 && (mark === "repair" || mark === "admin"))) continue;
      if (!fits(account, mark, need, UNKNOWN_RESOURCE_NEED)) return { resource, isTemporary: false };
      if (!fits(account, mark, need, account)) lack = { resource, isTemporary: true };
    }
    return lack;
  }

  /**
   * Returns a warning for the reply to an admin request, if the host has so little capacity that an automatic repair
   * would not place the replica there.
   */
  warnings(hostId: HostId, shardId: ShardId): string[] {
    const name = this.lackOf(hostId, shardId, "repair")?.resource.name;
    return name === undefined ? [] : [`warning: ${capacityShortageText(name, hostId, shardId)}`];
  }

  /** True if the host is so low on capacity that it should get the replica only when no other host can take it. */
  isLow(hostId: HostId, shardId: ShardId): boolean {
    return this.freeBytes(hostId, DISK_RESOURCE) < LOW_BYTES || this.lackOf(hostId, shardId, "relief") !== undefined;
  }

  /** Reserves capacity for a replica that is planned or being transferred. */
  countSnapshotTransfer(hostId: HostId, shardId: ShardId): void {
    for (const account of this.#accountsOf(hostId)) {
      const { restBytes, peakBytes } = this.#needOf(account.resource, shardId) ?? UNKNOWN_RESOURCE_NEED;
      account.restBytes += restBytes;
      account.peakBytes += peakBytes;
    }
  }

  /**
   * For forecasts: counts a replica as already transferred, with its final size. Forecasts assume that transfers run
   * one by one, so the peak needs during the transfers do not add up.
   */
  assume(hostId: HostId, shardId: ShardId): void {
    for (const account of this.#accountsOf(hostId)) {
      account.assumedBytes += this.#needOf(account.resource, shardId)?.restBytes ?? 0;
    }
  }

  forgetAssumed(): void {
    for (const accounts of this.#accounts.values()) for (const account of accounts) account.assumedBytes = 0;
  }

  /** Returns how much of the resource the planned and running transfers to the host need at their peak. */
  comingBytes(hostId: HostId, resource: HostResource): number {
    return this.#accountOf(hostId, resource)?.peakBytes ?? 0;
  }

  /**
   * Returns how much space will remain below the host's limit once its incoming transfers have finished. Returns
   * infinity if that is unknown.
   */
  freeBytes(hostId: HostId, resource: HostResource): number {
    const { gauge, restBytes = 0 } = this.#accountOf(hostId, resource) ?? {};
    return gauge === undefined ? Number.POSITIVE_INFINITY : gauge.limitBytes - gauge.usedBytes - restBytes;
  }

  /**
   * True if the host's use of the resource would still exceed the threshold `mark` after freeing `freedBytes`. If the
   * host refuses writes because the resource is full, and `freedBytes` is 0, the result is true for every threshold.
   */
  isAbove(hostId: HostId, resource: HostResource, mark: CapacityThresholdName, freedBytes = 0): boolean {
    const gauge = this.#accountOf(hostId, resource)?.gauge;
    if (gauge === undefined) return false;
    return (
      gauge.usedBytes - freedBytes > resource.bytesAt(mark, gauge, -freedBytes) || (gauge.isFull && freedBytes === 0)
    );
  }

  /** The space that the host gains when its replica of the shard leaves. */
  freedBytes(hostId: HostId, resource: HostResource, shardId: ShardId): number {
    const { overheadBytes = 0 } = this.#accountOf(hostId, resource)?.gauge ?? {};
    return overheadBytes + (this.#needOf(resource, shardId)?.restBytes ?? 0);
  }

  #needOf(resource: HostResource, shardId: ShardId): ReplicaResourceNeed | undefined {
    const reports = this.#reports;
    if (this.#leader?.shardId !== shardId) this.#leader = { shardId, claim: reports.lastLeaderOf(shardId) };
    const { claim } = this.#leader;
    if (claim === undefined) return UNKNOWN_RESOURCE_NEED;
    return resource.needOf(claim.info);
  }

  #accountOf(hostId: HostId, resource: HostResource): Account | undefined {
    return this.#accountsOf(hostId).find((account) => account.resource === resource);
  }

  #accountsOf(hostId: HostId): readonly Account[] {
    const known = this.#accounts.get(hostId);
    if (known !== undefined) return known;
    const accounts: Account[] = [];
    const load = this.#reports.of(hostId)?.load;
    for (const resource of HOST_RESOURCES) {
      const gauge = load && resource.gaugeOf(load);
      if (gauge !== undefined) accounts.push({ resource, gauge, restBytes: 0, peakBytes: 0, assumedBytes: 0 });
    }
    this.#accounts.set(hostId, accounts);
    return accounts;
  }
}

/** Returns the sentence which says that the host's disk or heap may be too small for the shard. */
export function capacityShortageText(name: HostResourceName, hostId: HostId, shardId: ShardId): string {
  return `the ${name} of ${hostId} may be too small for shard ${shardId}`;
}

function fits(
  { resource, gauge, assumedBytes }: Account,
  mark: CapacityThresholdName,
  need: ReplicaResourceNeed,
  others: ReplicaResourceNeed,
): boolean {
  const isWithin = (at: CapacityThresholdName, bytes: number): boolean =>
    gauge.usedBytes + assumedBytes + bytes <= resource.bytesAt(at, gauge, assumedBytes + bytes);
  if (!isWithin(mark, others.restBytes + need.restBytes)) return false;
  return mark === "admin" || (!gauge.isFull && isWithin("repair", others.peakBytes + need.peakBytes));
}
