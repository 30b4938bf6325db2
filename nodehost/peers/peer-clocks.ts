/**
 * The times of other hosts, from their handshakes. They give a shard its time while its host has none from the masters.
 *
 * A host's time runs on its steady clock, so one reading per connection is enough. The reading is older than its
 * arrival, so a peer's time is never overestimated. It stays valid after the peer has gone.
 */
import { type ClockVote, countVotes } from "../../shared/clock-votes.js";
import { machineOf } from "../../shared/input/host-port.js";
import type { HostId, ReplicaId, Target, TimeMs } from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";
import type { AddressBook, HelloWithBuild } from "../transport/index.js";

/** A host, with the name of its machine. */
interface Clock extends ClockVote {
  readonly raftAddress: string;
}

export class PeerClocks {
  readonly #addressBook: Pick<AddressBook, "resolve">;
  /** `offsetMs` is undefined for a host that tells no time: one without masters, or before version 0.5. */
  readonly #clocks = new Map<HostId, Clock>();
  /** For members whose target is an address. */
  readonly #hostIds = new Map<Target, HostId>();
  #changes = 0;

  constructor(addressBook: Pick<AddressBook, "resolve">) {
    this.#addressBook = addressBook;
  }

  /** Rises whenever `offsetOf` may answer differently. */
  get changes(): number {
    return this.#changes;
  }

  onHello({ hostId, raftAddress, clock }: HelloWithBuild, nowMs: TimeMs): void {
    const offsetMs = clock && clock.timeMs - nowMs;
    this.#clocks.set(hostId, { machine: clock?.machine ?? "", raftAddress, offsetMs });
    this.onConnected(raftAddress, hostId);
  }

  /** A target may be another name than the address that the peer gives in its handshake. */
  onConnected(target: Target, hostId: HostId): void {
    this.#hostIds.set(target, hostId);
    this.#changes += 1;
  }

  /**
   * The latest time that most machines of the voters have reached, minus the steady time. Undefined while too few of them
   * were heard. Witnesses count as voters, so that each quorum of a shard on different machines has a time.
   */
  offsetOf(replicaId: ReplicaId, { voters, witnesses }: Membership, own: Clock): number | undefined {
    const members = [...voters, ...witnesses].map(([id, target]) => {
      return { target, clock: id === replicaId ? own : this.#clocks.get(this.#hostIds.get(target) ?? target) };
    });
    const heard = members.flatMap(({ clock }) => clock ?? []);
    if (heard.some(({ offsetMs }) => offsetMs === undefined)) return own.offsetMs;
    const { machines, fromMs } = countVotes(members.map(({ target, clock }) => clock ?? this.#unheard(target, heard)));
    if (machines === 1 && heard.includes(own)) return own.offsetMs;
    return Number.isFinite(fromMs) ? fromMs : undefined;
  }

  /** Its label is unknown, so it is on a machine of its own, unless its address is that of a host that was heard. */
  #unheard(target: Target, heard: readonly Clock[]): ClockVote {
    const name = machineOf({ raftAddress: this.#addressBook.resolve(target) ?? target }) || target;
    const neighbour = heard.find(({ raftAddress }) => machineOf({ raftAddress }) === name);
    return { machine: neighbour?.machine ?? name, offsetMs: undefined };
  }
}
