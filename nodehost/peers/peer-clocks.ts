/**
 * The clocks of other hosts, as reported in their handshakes. A shard uses them while its host has no time from the
 * masters.
 *
 * A host's time advances with its monotonic clock, so one reading per connection is enough. The reading stays valid
 * after the peer has disconnected. A peer's time is never overestimated: the reading is treated as current when it
 * arrives, although the peer's clock has advanced while the handshake was in transit.
 */
import { type HostClockOffset, medianClockRange } from "../../shared/clock-votes.js";
import { machineOf } from "../../shared/input/host-port.js";
import type { HostId, ReplicaId, Target, TimeMs } from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";
import type { AddressBook, HelloWithBuild } from "../transport/index.js";

/** One host's clock reading, with the host's Raft address and the name of its machine. */
interface Clock extends HostClockOffset {
  readonly raftAddress: string;
}

/** The clock readings that other hosts have reported in their handshakes. */
export class PeerClocks {
  readonly #addressBook: Pick<AddressBook, "resolve">;
  /**
   * The clock of each peer. `offsetMs` is undefined for a host that reports no time, because it has no masters.
   */
  readonly #clocks = new Map<HostId, Clock>();
  /** The host ids of members that are addressed by `host:port`. */
  readonly #hostIds = new Map<Target, HostId>();
  #changes = 0;

  constructor(addressBook: Pick<AddressBook, "resolve">) {
    this.#addressBook = addressBook;
  }

  /** Increases whenever the result of `offsetOf` may have changed. */
  get changes(): number {
    return this.#changes;
  }

  onHello({ hostId, raftAddress, clock }: HelloWithBuild, nowMs: TimeMs): void {
    const offsetMs = clock && clock.timeMs - nowMs;
    this.#clocks.set(hostId, { machine: clock?.machine ?? "", raftAddress, offsetMs });
    this.onConnected(raftAddress, hostId);
  }

  /**
   * Records which host answers at `target`, the host id or address by which a member is addressed. The target may
   * differ from the address that the host reports in its handshake.
   */
  onConnected(target: Target, hostId: HostId): void {
    this.#hostIds.set(target, hostId);
    this.#changes += 1;
  }

  /**
   * The latest time that a majority of the voters' machines have reached, as an offset from this host's monotonic
   * clock. Undefined until enough of these machines have reported. Witnesses count as voters, so that any quorum on
   * different machines can determine a time.
   */
  offsetOf(replicaId: ReplicaId, { voters, witnesses }: Membership, own: Clock): number | undefined {
    const members = [...voters, ...witnesses].map(([id, target]) => {
      return { target, clock: id === replicaId ? own : this.#clocks.get(this.#hostIds.get(target) ?? target) };
    });
    const heard = members.flatMap(({ clock }) => clock ?? []);
    if (heard.some(({ offsetMs }) => offsetMs === undefined)) return own.offsetMs;
    const { machines, fromMs } = medianClockRange(
      members.map(({ target, clock }) => clock ?? this.#unheard(target, heard)),
    );
    if (machines === 1 && heard.includes(own)) return own.offsetMs;
    return Number.isFinite(fromMs) ? fromMs : undefined;
  }

  /**
   * Returns a placeholder for a member whose host has not reported its clock. The host's `machine` label is unknown, so
   * it counts as a separate machine, unless it has the same host name as a member that has reported.
   */
  #unheard(target: Target, heard: readonly Clock[]): HostClockOffset {
    const name = machineOf({ raftAddress: this.#addressBook.resolve(target) ?? target }) || target;
    const neighbour = heard.find(({ raftAddress }) => machineOf({ raftAddress }) === name);
    return { machine: neighbour?.machine ?? name, offsetMs: undefined };
  }
}
