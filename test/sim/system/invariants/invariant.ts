/**
 * Interface of an invariant of the whole system, with its hooks and what it can observe. There is one file for each,
 * named after its code, such as m01-keep-quorum.ts.
 */
import type { LeadingMasterState } from "../../../../master/views/leader-state.js";
import type { HostRequest } from "../../../../shared/types/host-request.js";
import type { Membership } from "../../../../shared/types/membership.js";
import type { Ledger, MembershipSeen } from "../ledger.js";
import type { SimSystem } from "../system.js";
import type { SeenRequest, SeenResult } from "../tap.js";

export interface Sight {
  readonly system: SimSystem;
  readonly ledger: Ledger;
  /** Reports a violation; `text` begins with the id of the invariant. */
  readonly fail: (text: string) => void;
  /**
   * For this long after an event the masters may not know of it: until a report is overdue and the request has arrived.
   */
  readonly blindMs: number;
}

export interface Invariant {
  readonly onRequest?: (seen: SeenRequest) => void;
  readonly onDelivered?: (host: number, request: HostRequest) => void;
  readonly onResult?: (seen: SeenResult) => void;
  readonly onMembership?: (seen: MembershipSeen) => void;
  /** Called whenever any master has applied a membership of shard 0. */
  readonly onMasterMembership?: (membership: Membership) => void;
  /** Called when a leading master has made a plan, before it acts on it. */
  readonly onPlan?: (planned: LeadingMasterState) => void;
  readonly onCrash?: (number: number) => void;
  /** Called about once per report interval. */
  readonly sample?: () => void;
}
