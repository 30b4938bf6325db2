/**
 * Interfaces between the parts of the simulator: the world, its nodes, and the services between them. Invariants,
 * nemesis and workload depend only on this file, not on the classes.
 */
import type { RequestState } from "../../../nodehost/engine/requests/requests.js";
import type {
  DroppedRequests,
  LeaderTransferResult,
  RaftCore,
  RaftDeps,
  RaftOutput,
  RaftUpdate,
  ReadState,
  SnapshotSendRequest,
} from "../../../nodehost/raft/types.js";
import type { SessionTable } from "../../../nodehost/rsm/session-table.js";
import type { BlockBody, EntryBlock, EntrySession, EntryType } from "../../../shared/raft/block.js";
import type { Message, SnapshotMeta } from "../../../shared/raft/message.js";
import type { Index, ReplicaId, RequestKey, Term, TimeMs } from "../../../shared/types/ids.js";
import type { Membership } from "../../../shared/types/membership.js";
import type { NodeDisk, NodeSnapshots } from "./disk.js";
import type { ModelMachine } from "./disk-machine.js";
import type { Ledger } from "./ledger.js";
import type { SimLog } from "./log.js";
import type { BlockDecoder, DecodedEntry, MachineState, SessionOutcome } from "./machine.js";
import type { SimOptions } from "./options.js";
import type { Prng } from "./prng.js";
import type { EventKind, EventQueue } from "./queue.js";
import type { Trace } from "./trace.js";

export const SHARD_ID = 1;
/** Replica ids in a simulation are 1 … NODES_MAX. */
export const NODES_MAX = 15;

/** A request is completed at most this long after its deadline. */
export const DESK_TICK_MS = 10;

/** Thrown when an invariant does not hold. */
export class Violation extends Error {
  override readonly name = "Violation";
  readonly invariant: string;

  constructor(invariant: string, text: string) {
    super(`${invariant}: ${text}`);
    this.invariant = invariant;
  }
}

export type CoreFactory = (deps: RaftDeps) => RaftCore;

export type CrashPoint = "none" | "beforeWrite" | "beforeSend" | "afterSend";

/** The points of a turn at which a node may lose power; options-faults.ts describes them. */
export type CrashPointNumber = 1 | 2 | 3 | 4 | 5 | 6;

/**
 * Moments worth an attack. `atSnapshot`: 1 the node begins to save a snapshot, 2 it is saved, 3 it is recorded; 4 a
 * snapshot from another node is stored, 5 it is about to be restored.
 */
export type Occasion =
  | "atSnapshot1"
  | "atSnapshot2"
  | "atSnapshot3"
  | "atSnapshot4"
  | "atSnapshot5"
  | "atCompaction"
  | "atEviction"
  | "atChangeProposed"
  | "atChangeAppended"
  | "atChangeCommitted"
  | "atChangeApplied";

/** Moments at which a node that continues, but late or isolated, does more harm than one that crashes. */
export type Siege = "siegeOnVote" | "siegeOnAppend" | "siegeOnLead" | "siegeOnCommit" | "siegeOnTransfer";

export interface AmbushPort {
  /** True if power fails at this point; the caller then crashes the node. */
  at(point: CrashPointNumber): boolean;
  /** Crashes the node if power fails at this point, and returns whether it did. */
  crashAt(point: CrashPointNumber, node: SimNode): boolean;
  occasion(node: SimNode, occasion: Occasion): void;
  siege(node: SimNode, siege: Siege): void;
}

export interface World {
  readonly options: SimOptions;
  readonly createCore: CoreFactory;
  readonly queue: EventQueue;
  readonly ledger: Ledger;
  readonly decoder: BlockDecoder;
  readonly trace: Trace;
  readonly network: NetworkPort;
  readonly nemesis: NemesisPort;
  readonly workload: WorkloadPort;
  readonly repair: RepairPort;
  readonly ambush: AmbushPort;
  readonly evidence: EvidencePort;
  readonly checks: ChecksPort;
  readonly nodes: ReadonlyMap<ReplicaId, SimNode>;
  /** Entries 1 … n, which write the initial members into every new log. */
  readonly bootstrapBlock: EntryBlock;
  readonly initialMembership: Membership;
  now: number;
  steps: number;
  /** False once the final liveness phase begins. */
  faults: boolean;
  stream(number: number): Prng;
  node(id: ReplicaId): SimNode | undefined;
  /** The node that leads in the highest term, if any. */
  leader(): SimNode | undefined;
  running(): SimNode[];
  /** Calls later. A call that belongs to a node is dropped if the node has crashed by then. */
  after(delayMs: number, kind: EventKind, node: SimNode | undefined, call: () => void): void;
  /** Creates a replica that joins by a membership change, with an empty log and an empty membership. */
  ensureNode(id: ReplicaId, witness: boolean): void;
  /** Runs the next event. Returns false if none is left. */
  step(): boolean;
  /** Set when promises of the storage code may be ready to continue; await `settle` before the next event. */
  stirred: boolean;
  /** Lets all promises continue until they wait for an event. Throws the error that `fail` was given meanwhile. */
  settle(): Promise<void>;
  /** Ends the run with an error. For places where the storage code would catch a throw as its own failure. */
  fail(error: unknown): void;
}

/** The last state of a node that the checks saw; volatile. */
export interface Seen {
  term: Term;
  commit: Index;
  applied: Index;
  leaderTerm: Term;
}

export interface SimNode {
  readonly id: ReplicaId;
  /** Fixed for the life of the replica. */
  readonly witness: boolean;
  readonly world: World;
  readonly disk: NodeDisk;
  readonly snapshots: NodeSnapshots;
  readonly applier: ApplierPort;
  /** The on-disk state machine, which survives crashes; undefined if the machine is in memory. */
  readonly machine: ModelMachine | undefined;
  readonly desk: RequestDriverPort;
  readonly random: Prng;
  /** True from the start of the node on, also while it still reads its disk. */
  readonly alive: boolean;
  /** Undefined while the node is down or reads its disk. */
  readonly core: RaftCore | undefined;
  /** The log as handed to the disk: durable and in flight. */
  readonly view: SimLog;
  /** Grows with every start. */
  readonly epoch: number;
  /** The replica was removed from the shard and does not restart. */
  retired: boolean;
  frozenUntil: number;
  /** Why the replica may never run again under its id: its storage was damaged, lost or replaced. */
  readonly refused: string | undefined;
  /** The nemesis sets this to crash the node after the current input. */
  crashSoon: boolean;
  readonly seen: Seen;
  /** Created again at each start. */
  readonly pulse: PulsePort;
  readonly membership: Membership;
  readonly incarnation: number;
  /** Some output is not collected yet, so `view` is behind the core. */
  readonly behind: boolean;
  start(): void;
  crash(why: string): void;
  retire(): void;
  /** Stops the replica permanently, as a host does with a replica whose data is damaged. */
  refuse(why: string): void;
  clock(): TimeMs;
  /** The world time, after the present, at which the node's clock reads `clockMs`. */
  timeOf(clockMs: TimeMs): number;
  /** The clock jumps ahead by `byMs`, or stalls for that long if it is negative. */
  jumpClock(byMs: number): void;
  receive(message: Message): void;
  propose(body: BlockBody): void;
  readIndex(key: RequestKey): void;
  snapshotSent(to: ReplicaId, index: Index, ok: boolean): void;
  entriesFetched(): void;
  unreachable(id: ReplicaId): void;
  recordSnapshot(meta: SnapshotMeta, compactTo: Index): void;
  touched(): void;
  /** Ends a freeze. Postponed events may run late, but the node's timers are armed again immediately. */
  thaw(): void;
  postponed(time: number): void;
}

/** A heartbeat between hosts; see pulse.ts. */
export interface Pulse {
  readonly from: ReplicaId;
  readonly epoch: number;
  /** Term in which the sender leads the quiescent receiver; 0 = it does not. */
  readonly claim: Term;
}

export interface PulsePort {
  /** The members that this node told to become quiescent the last time. */
  readonly notified: ReadonlySet<ReplicaId>;
  onPulse(pulse: Pulse): void;
}

export interface ApplierPort {
  readonly applied: Index;
  readonly appliedTerm: Term;
  readonly hash: number;
  readonly membership: Membership;
  readonly sessions: SessionTable;
  readonly restoring: boolean;
  readonly updates: number;
  /** The state to send to a node that lacks entries; undefined while there is none to send. */
  streamState(): MachineState | undefined;
}

/** Takes client requests. */
export interface RequestDriverPort {
  /** Number of open requests in the engine's own tables. */
  readonly openProposals: number;
  readonly openReads: number;
  /**
   * `repeats`: an earlier attempt of the series may have been applied. Returns the first request key, or undefined if
   * refused.
   */
  propose(
    type: EntryType,
    commands: readonly Uint8Array[],
    session?: EntrySession,
    repeats?: boolean,
  ): RequestKey | undefined;
  read(): void;
  /** Sends the newest ReadIndex again. */
  repeatRead(): void;
  transfer(target: ReplicaId): void;
  /** True if the node issued `key`. */
  issued(key: RequestKey): boolean;
  // Called by the node and its applier.
  applied(sequence: number, index: Index, outcome: SessionOutcome | undefined, refusal: string | undefined): void;
  appliedTo(index: Index): void;
  thawed(): void;
  confirmed(read: ReadState, applied: Index): void;
}

export interface NetworkPort {
  send(message: Message): void;
  deliver(message: Message): boolean;
  sendSnapshot(node: SimNode, request: SnapshotSendRequest, meta: SnapshotMeta | undefined): void;
  /** Delivers a small message that does not belong to Raft. */
  carry(from: ReplicaId, to: ReplicaId, call: (receiver: SimNode) => void): void;
  cut(from: ReplicaId, to: ReplicaId): void;
  mend(from: ReplicaId, to: ReplicaId): void;
  /** Holds back everything sent over the link until `untilMs`. */
  clog(from: ReplicaId, to: ReplicaId, untilMs: number): void;
  /** Cuts all links of a node for a while. */
  isolate(id: ReplicaId, forMs: number): void;
  /** Cuts all links to a node for a while: it can send but not receive. */
  blockIncoming(id: ReplicaId, forMs: number): void;
  heal(): void;
}

export interface NemesisPort {
  crashPoint(node: SimNode, out: RaftOutput): CrashPoint;
  crash(node: SimNode, why: string): void;
  becameLeader(node: SimNode): void;
  committed(node: SimNode): void;
  changeApplied(node: SimNode): void;
}

export interface EvidencePort {
  /** Lets the other nodes find out that this node has crashed. */
  crashed(node: SimNode): void;
}

export interface RepairPort {
  /** A member lost data, or has damage that it may discover. */
  readonly needed: boolean;
  /** The voters that can still run are no quorum. */
  readonly hopeless: boolean;
  /** True if the shard could continue without this node. */
  canDoWithout(node: SimNode): boolean;
  /** Starts repairing, because a replica refused to run. */
  begin(): void;
}

export interface WorkloadPort {
  /** The commit index at which each read began. */
  readonly readFloor: ReadonlyMap<number, Index>;
  write(node: SimNode): void;
  read(node: SimNode): void;
  /** The ReadIndex request with this key is about to be sent. */
  readBegins(keyNumber: number): void;
  /** The node that took the request has its outcome. */
  sessionAnswered(keyNumber: number, outcome: SessionOutcome): void;
}

export interface ChecksPort {
  started(node: SimNode): void;
  afterInput(node: SimNode): void;
  ticked(node: SimNode): void;
  afterOutput(node: SimNode): void;
  beforeAppend(node: SimNode, update: RaftUpdate): void;
  beforeDurable(node: SimNode, update: RaftUpdate): void;
  sent(node: SimNode, message: Message): void;
  delivered(node: SimNode, message: Message): void;
  evidence(node: SimNode, member: ReplicaId): void;
  applied(node: SimNode, index: Index, entry: DecodedEntry): void;
  session(node: SimNode, index: Index, entry: DecodedEntry, outcome: SessionOutcome): void;
  changed(node: SimNode, index: Index): void;
  restored(node: SimNode, meta: SnapshotMeta, state: MachineState): void;
  answered(node: SimNode, key: RequestKey, index: Index): void;
  reads(node: SimNode, key: RequestKey): void;
  dropped(node: SimNode, dropped: DroppedRequests): void;
  transferBegan(node: SimNode, target: ReplicaId): void;
  transferred(node: SimNode, result: LeaderTransferResult): void;
  readState(node: SimNode, read: ReadState): void;
  removed(node: SimNode, why: string): void;
  requested(node: SimNode, request: RequestState, first: RequestKey | undefined): void;
  deadlines(node: SimNode): void;
  deskClosed(node: SimNode): void;
}

export interface Invariant {
  readonly id: string;
  /** The invariant in one line. */
  readonly text: string;
  onStart?(node: SimNode): void;
  /** After every input, before the output is taken: role, term and commit index are up to date, `node.view` is not. */
  afterInput?(node: SimNode): void;
  /** Called after the core has run its timers. */
  afterTick?(node: SimNode): void;
  /** After the output was taken and carried out. */
  afterOutput?(node: SimNode): void;
  onLeader?(node: SimNode): void;
  /** A leader's commit index passed everything committed so far; the ledger still has the old value. */
  onFirstCommit?(node: SimNode): void;
  /** Before an update changes `node.view`, the log as handed to the disk. */
  beforeAppend?(node: SimNode, update: RaftUpdate): void;
  /** Before an update changes the durable state. */
  beforeDurable?(node: SimNode, update: RaftUpdate): void;
  onSend?(node: SimNode, message: Message): void;
  onDeliver?(node: SimNode, message: Message): void;
  /** The node is about to get evidence, true or false, that the host of `member` has failed. */
  onEvidence?(node: SimNode, member: ReplicaId): void;
  onApply?(node: SimNode, index: Index, entry: DecodedEntry): void;
  /** A session entry was handled; the node's session table already includes it. */
  onSession?(node: SimNode, index: Index, entry: DecodedEntry, outcome: SessionOutcome): void;
  /** A config change entry was applied; `node.membership` is the result. */
  onChange?(node: SimNode, index: Index): void;
  onRestore?(node: SimNode, meta: SnapshotMeta, state: MachineState): void;
  /** The node completed one of its own requests. */
  onAnswer?(node: SimNode, key: RequestKey, index: Index): void;
  /** The node is about to request a read. */
  onRead?(node: SimNode, key: RequestKey): void;
  onDropped?(node: SimNode, dropped: DroppedRequests): void;
  /** The node accepted a leadership transfer. */
  onTransfer?(node: SimNode, target: ReplicaId): void;
  /** The node reported the end of a transfer. */
  onTransferred?(node: SimNode, result: LeaderTransferResult): void;
  onReadState?(node: SimNode, read: ReadState): void;
  onRemoved?(node: SimNode, why: string): void;
  /** A client made a request. `first` is the key of the first command of a proposal. */
  onRequest?(node: SimNode, request: RequestState, first: RequestKey | undefined): void;
  /** The node checked the deadlines of its requests. */
  onDeadlines?(node: SimNode): void;
  /** The replica was stopped in an orderly way. */
  onDeskClosed?(node: SimNode): void;
}
