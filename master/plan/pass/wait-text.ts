/**
 * Turns the planner's waits, its reasons for not acting yet (waits.ts), into sentences. The sentences are used in
 * views, events, refusals of admin requests, and notes in the history of an operation. No rule of the planner depends
 * on their wording.
 */

import { pluralize } from "../../../shared/text/count.js";
import { exactDurationText, roundedDurationText } from "../../../shared/text/duration.js";
import { catchUpText } from "../../../shared/text/size-text.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import { capacityShortageText } from "../costs/capacity-tracker.js";
import { SPLIT_PAUSE_WITHOUT_CONSENT_MS_MAX, secondsText } from "../costs/split-pause.js";
import type {
  AwaitedSplitStep,
  BlockedPlannerModuleStep,
  FullHostReliefObstacle,
  HostPlacementObstacle,
  HostShortage,
  InitialMemberState,
  LeaderBalanceObstacle,
  LeaderlessHostCause,
  LeaderTransferObstacle,
  MoveObstacle,
  NonMemberReplicaKeptReason,
  QuorumGuardObstacle,
  ReplicaBalanceObstacle,
  ReplicaBalancePauseReason,
  SplitObstacle,
  UnknownSplitState,
  WaitReason,
} from "./waits.js";

const NAMED_HOSTS_MAX = 8;

type Texts<T extends { readonly kind: string }> = {
  readonly [Kind in T["kind"]]: string | ((value: T & { readonly kind: Kind }) => string);
};

function renderer<T extends { readonly kind: string }>(texts: Texts<T>): (value: T) => string {
  return (value) => {
    const text = texts[value.kind as T["kind"]];
    return typeof text === "string" ? text : text(value);
  };
}

/** Returns one string that describes the reasons why the planner waits, separated by semicolons. */
export function describeWaitReasons(waits: readonly WaitReason[]): string {
  // If a replica is receiving its data, leave out the wait which says that it lags. Such a replica always lags, and the
  // wait about the transfer already says by how much.
  const copiedId = waits.find((wait) => wait.kind === "copy")?.replicaId;
  const isImplied = (wait: WaitReason): boolean =>
    wait.kind === "memberNotLive" &&
    wait.replicaId === copiedId &&
    wait.condition === "running" &&
    wait.evidence === "";
  return waits
    .filter((wait) => !isImplied(wait))
    .map(describeWaitReason)
    .join("; ");
}

const WAITS: Texts<WaitReason> = {
  standby: "this master is not the leader",
  deaf: ({ cause }) =>
    cause === "link" ? "disconnected from the message bus" : "this master's test messages do not return over the bus",
  reconnected: "just reconnected to the message bus",
  warmUp: "new leader, waiting for reports",
  outage: ({ gone, running }) => outageText(gone, running),
  braked: "many hosts silent: repairs slowed down",
  zoneDown: ({ zone, leftMs }) =>
    `zone ${zone} is down: nothing there is replaced for ${Math.ceil(leftMs / 1_000)} s more`,
  failingAlike: ({ hostIds }) =>
    `many hosts keep crashing or freezing (${namesOf(hostIds)}), so their replicas stay: look for a bad release, command or network`,
  observeOnly: ({ reason }) => reason,
  paused: ({ reason }) => `paused: ${reason}`,
  backlog: ({ count, limit, max, usualMax, hasSmallShards, leftMs }) => {
    const lowered = max < usualMax ? `, lowered from ${usualMax} during this outage` : "";
    const small = hasSmallShards ? ", with small shards counted as fractions while the limits are unchanged" : "";
    const what =
      limit === "inAll"
        ? `the limit of copies (${max} at a time${lowered}${small}; scheduler limits --copies)`
        : `the limit of copies to one host (${max}${small}; scheduler limits --copies-per-host)`;
    const time =
      leftMs === undefined
        ? "an estimate follows when the first repair has finished"
        : `at the recent pace all are done in about ${roughly(leftMs)}`;
    return `${pluralize(count, "repair waits", "repairs wait")} for ${what}; ${time}`;
  },
  missingShards: ({ keyspace, shortage }) => `keyspace ${keyspace} lacks shards: ${describeHostShortage(shortage)}`,
  growth: ({ keyspace, reason, obstacle }) =>
    `keyspace ${keyspace} is not split although ${reason}: ${splitObstacleText(obstacle)}`,
  relief: ({ hostId, obstacles }) =>
    `host ${hostId} is low on disk space or heap, and keeps its replicas: ${fullHostReliefObstaclesText(obstacles)}`,
  balancing: ({ obstacle }) => balanceText(obstacle),
  unevenLeaders: ({ shards, most, fewest, obstacles }) => {
    const counts = `${most.hostId} leads ${most.count}, ${fewest.hostId} leads ${fewest.count}`;
    const causes = obstacles.map((obstacle) => LEADER_BALANCE_TEXTS[obstacle]).join("; ");
    return `the leaders of ${shards} are uneven (${counts}): ${causes || NO_BETTER_LEADERS}`;
  },
  noLeadersForHost: ({ hostId, cause }) => `host ${hostId} gets no leaders for now: ${LEADERLESS_HOST_TEXTS[cause]}`,
  unevenReplicas: ({ most, fewest, obstacles }) => {
    const counts = `${most.hostId} has ${most.count}, ${fewest.hostId} has ${fewest.count}`;
    const causes = obstacles.map((obstacle) => REPLICA_BALANCE_TEXTS[obstacle]).join("; ");
    return `the replicas are uneven (${counts}): ${causes || REPLICA_BALANCE_TEXTS.changing}`;
  },
  moduleFailed: ({ problem }) => problem,

  held: ({ reason }) => `held by an operator: ${reason}`,
  quorumGuard: ({ obstacle, blocked }) => {
    if (blocked === undefined) return guardText(obstacle);
    return `not ${blocked === "add" ? "adding a replica" : `removing replica ${blocked.remove}`}: ${guardText(obstacle)}`;
  },
  recordingMembers: "the masters are recording a change of the members",
  awaitsRestore: "its data comes from drumline restore: if that has ended, repeat it",
  quorumLost:
    "fewer live or restartable voters than a quorum; unless their hosts return, only an operator may recover it",
  leaderStill: "nothing is changed while the leader applies no entries",
  divergedLeader: "the leader's state differs from the other replicas",
  noLeader: ({ at }) => NO_LEADER[at],
  leaderReport: ({ hostId }) => `waiting for a report from its leader on ${hostId}`,
  inconsistent: ({ evidence }) => evidence,
  memberNotLive: ({ replicaId, hostId, role, condition, match, evidence }) => {
    const other = condition === "unconfirmed" ? "is running, but no leader can reach it" : condition;
    const text = condition === "running" ? lagText(match) : other;
    const why = evidence === "" ? "" : ` (${evidence})`;
    return `replica ${replicaId} on ${hostId}: ${role === "witness" ? "witness " : ""}${text}${why}`;
  },
  troubleGrace: ({ graceMs }) => `it is replaced if that lasts ${exactDurationText(graceMs)}`,
  stalledRestart: ({ replicaId, hostId, state }) => {
    if (typeof state === "object") return `it is restarted after replica ${state.after}`;
    if (state === "requested") return `restarting replica ${replicaId} on ${hostId} instead`;
    const byHand = "add a host, or restart the process of its host";
    return state === "noQuorum" ? `it is not restarted, because the others are not a quorum: ${byHand}` : byHand;
  },
  divergedKept: ({ replicaId, hostId }) =>
    `replica ${replicaId} on ${hostId}, whose state differs, is not stopped: the others are not a quorum`,
  restartLimit: ({ replicaId, hostId }) => `replica ${replicaId} waits: host ${hostId} is at its limit of restarts`,
  crashesFollow: ({ hostIds }) =>
    `the shard seems to crash its hosts (${namesOf(hostIds)}), so it gets no new replica until they are steady: read their logs and correct the app, or use shard move`,
  retryDelay: ({ operationId, reason }) => `trying again later, operation ${operationId} failed: ${reason}`,
  repairLimit: ({ max }) => `waits: ${pluralize(max, "repair is", "repairs are")} in progress`,
  noHost: ({ rejected }) => {
    const list = rejected.map(({ obstacle, hosts }) => `${hosts} ${hostObstacleText(obstacle)}`).sort();
    return `no host may take a replica: ${list.length === 0 ? "none is registered" : list.join(", ")}`;
  },
  betterHost: ({ hostId }) => `waiting for ${hostId}: the others would spread the members worse`,
  zombieKept: ({ replicaId, hostId, doubt }) =>
    `replica ${replicaId} on ${hostId} is not a member, but is kept: ${ZOMBIE_DOUBTS[doubt]}`,
  noNextLeader: ({ reason }) => `${reason}, and no other voter may lead`,
  transferLimit: ({ reason }) => `${reason}; waiting for other leader transfers`,
  leaderRequest: ({ replicaId, hostId, obstacle }) =>
    `moving the leader to replica ${replicaId} on ${hostId}, as requested: ${leaderTransferObstacleText(obstacle)}`,
  moduleStep: ({ step }) => `the planner wants ${moduleStepText(step)}`,

  requestLimit: "the host is at its limit of concurrent requests",
  copyLoading: "the new replica is loading the snapshot",
  firstElection: "waiting for the replica to become the leader",
  refused: ({ result }) => `${result.hostId} answered ${result.code}: ${result.detail}`,
  targetSilent: ({ hostId }) => `host ${hostId} is silent`,
  targetStart: ({ hostId, awaits }) =>
    awaits === "list" ? `host ${hostId} has not listed its data yet` : "waiting for its restart",
  leaderFirst: ({ before }) => `transferring leadership ${before === "copy" ? "before the copy" : "first"}`,
  copy: ({ hostId, match, commit, reported }) =>
    `copying to ${hostId}: ${(reported && catchUpText(reported, commit)) || `${match} of ${commit} log entries`}`,
  newcomerBehind: ({ replicaId }) => `the new replica ${replicaId} is down or has not caught up`,
  newcomerNotApplied: ({ replicaId, index }) => `the new replica ${replicaId} has not applied entry ${index} yet`,
  oldVoterUnheard: ({ replicaId, hostId }) => `checking whether replica ${replicaId} on ${hostId} still runs`,
  initialMembers: ({ members, isHopeless }) => {
    const list = members.map((m) => `replica ${m.replicaId} on ${m.hostId}: ${initialText(m.state)}`).join("; ");
    return isHopeless
      ? `cannot start yet (${list}); if these hosts are lost, delete the shard and create it again`
      : list;
  },
  lossUnproven: ({ evidence }) => evidence,
  splitPrepare: ({ awaits }) => preparationText(awaits),
  splitEnd: ({ awaits }) => {
    if (typeof awaits === "object") return `waiting for shard ${awaits.child} to thaw`;
    return awaits === "retire" ? "waiting for the old shard to retire" : "waiting for the shard to thaw";
  },
  unknownSplit: ({ state }) => unknownSplitText(state),

  finding: ({ text }) => text,
};

/** Every value that the `kind` of a `WaitReason` can have. */
export const WAIT_KINDS: readonly string[] = Object.keys(WAITS);
/** Returns the sentence that describes one reason why the planner waits. */
export const describeWaitReason = renderer(WAITS);

const NO_LEADER = {
  creation: "no leader has reported its membership yet",
  membership: "no leader at the confirmed membership",
  operation: "no leader has reported the current members",
  step: "no leader",
};

const ZOMBIE_DOUBTS: Readonly<Record<NonMemberReplicaKeptReason, string>> = {
  unconfirmed: "the membership is not confirmed yet",
  noLeader: "no leader confirms it",
  leaderUnconfirmed: "its leader's membership is not confirmed yet",
  memberElsewhere: "the id is a member on another host",
  newerMembership: "it knows a newer membership",
};

function outageText(gone: readonly HostId[], running: readonly HostId[]): string {
  if (gone.length + running.length === 0)
    return "large outage: the hosts are back, and repairs resume if they keep reporting";
  const texts = ["large outage: too many hosts silent at once"];
  if (gone.length > 0) texts.push(`acknowledge or bring them back; waiting for ${namesOf(gone)}`);
  if (running.length > 0) texts.push(`check NATS, because these answer on their API port: ${namesOf(running)}`);
  return texts.join("; ");
}

function namesOf(hostIds: readonly HostId[]): string {
  const more = hostIds.length > NAMED_HOSTS_MAX ? ` and ${hostIds.length - NAMED_HOSTS_MAX} more` : "";
  return `${hostIds.slice(0, NAMED_HOSTS_MAX).join(", ")}${more}`;
}

/**
 * Describes how far a member lags. A match index of 0 says nothing about the member's log, because a new leader starts
 * at 0 for every member.
 */
function lagText(match: number): string {
  return match === 0 ? "has not confirmed its log to the leader yet" : `lags at index ${match}`;
}

function roughly(ms: number): string {
  return ms < 90_000 ? `${Math.max(1, Math.ceil(ms / 5_000)) * 5} s` : roundedDurationText(ms);
}

/** Describes how many of a new shard's voters have a host, and why no host was found for the other voters. */
export function describeHostShortage({ placed, voters, waits }: HostShortage): string {
  return `${placed} of ${pluralize(voters, "voter")} placed; ${describeWaitReasons(waits)}`;
}

/**
 * Describes why hosts cannot take a replica. Each text is used in two ways: after a number of hosts ("3 not admitted"),
 * and after a host id and "is" ("host-2 is not admitted").
 */
const hostObstacleText = renderer<HostPlacementObstacle>({
  taken: "already hold a replica or its data",
  notAdmitted: "not admitted",
  draining: "draining",
  tooOld: "with a version that is too old",
  otherDataSet: "with an unregistered data set",
  reserved: "reserved for a label that the shard's rules do not name",
  notCovered: "other than the one to cover",
  busy: "at the limit of incoming repairs",
  filling: "without capacity beyond their incoming transfers",
  clearing: "still hold data that is being removed",
  state: ({ name }) => (name === "Isolated" ? "unreachable for their peers" : name.toLowerCase()),
  noRoom: ({ name }) => (name === "disk" ? "without enough disk space" : "without enough free heap"),
  noApp: ({ name }) => `without app ${name}`,
  otherRegion: ({ name }) => `outside region ${name}`,
  filters: ({ name }) => `without ${name}`,
  noLabel: ({ name }) => `without label ${name}`,
  sameLabel: ({ name }) => `with a label ${name} that another voter has`,
});

const guardText = renderer<QuorumGuardObstacle>({
  noLeader: NO_LEADER.membership,
  noLiveVoter: "no live voter would be left",
  lastVoter: "the last voter cannot be removed",
  joint: "the joint configuration of an earlier move must end first",
  noQuorum: ({ live, quorum }) => `${pluralize(live, "live voter")}, quorum is ${quorum}`,
  notLive: ({ replicaId }) => `replica ${replicaId} is down or has not caught up`,
  votes: ({ replicaId }) => `replica ${replicaId} already votes`,
  noQuorumAfter: ({ live, voters, quorum }) =>
    `afterwards ${pluralize(live, "live voter")} of ${voters}, quorum ${quorum}`,
});

const initialText = renderer<InitialMemberState>({
  hostRemoved: "the host was removed",
  dataSetLost: "the host lost its data set",
  hostDown: "the host is Down",
  hostRefused: "the host cannot use its directory",
  dataGone: "it ran before and its data is gone",
  unlisted: "the host has not listed its data yet",
  restarting: "restarting where its data is",
  inContact: "its leader is already in contact with it",
  notStarted: "not started yet",
  hostSilent: ({ state }) => `the host is ${state}`,
  faulty: ({ evidence }) => evidence,
  isolated: ({ evidence }) => evidence,
});

const preparationText = renderer<AwaitedSplitStep>({
  freeze: "waiting for the shard to freeze",
  messages: "waiting for its messages to reach the other shards",
  leader: ({ shardId }) => `waiting for shard ${shardId} to elect a leader`,
  replica: ({ replicaId, shardId, hostId }) => `waiting for replica ${replicaId} of shard ${shardId} on ${hostId}`,
});

/** Returns the phrase that names the shards into which a shard was split. */
export function describeSplitChildren(children: readonly ShardId[]): string {
  return `it was split into shards ${children.join(" and ")}`;
}

function frozenText(splitId: number): string {
  return `it is frozen by split ${splitId}, which the masters do not know`;
}

const unknownSplitText = renderer<UnknownSplitState>({
  frozenChild: ({ splitId }) => `${frozenText(splitId)}: delete it once its parent runs again`,
  frozenParent: ({ splitId }) => `${frozenText(splitId)}: its children may have taken commands`,
  noKeyspace: ({ children }) => `${describeSplitChildren(children)}, and belongs to no keyspace`,
  notRecorded: ({ children }) => `${describeSplitChildren(children)}, which the masters have not recorded yet`,
  childMissing: ({ children, shardId }) =>
    `${describeSplitChildren(children)}: adopt shard ${shardId} with drumline shard adopt`,
});

const REPAIRS_FIRST = "repairs come first";
const MOVE_LIMIT = "the limit of concurrent moves is reached";
const WINDOW = "balancing waits for its window";

const balanceText = renderer<ReplicaBalancePauseReason>({
  repairs: `balancing waits: ${REPAIRS_FIRST}`,
  window: WINDOW,
  hostsFailing: "balancing waits: many hosts keep failing",
  hostsMissing: "balancing waits: hosts are missing",
  hostAway: ({ hostId, state }) => `balancing waits: host ${hostId} is ${state}`,
  movedRecently: "balancing waits: the shard was moved a short time ago",
  noBetterHost: "balancing waits for a host that fits the rules better, and has the capacity for a move",
  balanceRule: ({ balance }) => `balancing does not move the shard, because it has the rule balance=${balance}`,
  notCalm: ({ calmMs, leftMs }) =>
    `balancing waits until all hosts have been healthy for ${calmMs / 1_000} s, which takes ${Math.ceil(leftMs / 1_000)} s more`,
});

const NO_BETTER_LEADERS =
  "every transfer that would help lacks a voter on its target, breaks a placement rule, or makes other leaders less even";

const LEADER_BALANCE_TEXTS: Readonly<Record<LeaderBalanceObstacle, string>> = {
  window: WINDOW,
  hostsFailing: "many hosts keep failing",
  limit: "the limit of concurrent transfers is reached",
  held: "shards are held",
  chosen: "an operator or a program has recently chosen leaders",
  failed: "transfers have recently failed",
  changing: "shards are changing their members or sending snapshots",
  notReady: "followers are behind or unhealthy",
  logOverloaded: "overloaded hosts write their logs too slowly for an election",
  hot: "hot shards would make a host too busy",
};

const LEADERLESS_HOST_TEXTS: Readonly<Record<LeaderlessHostCause, string>> = {
  hostCrashed: "it has recently crashed",
  hostNew: "it has only just started",
  diskFull: "its disk is full",
  unhealthy: "it is not in use, or has recently been unreachable or unhealthy",
  transfersFailed: "it has refused leaders, or lost them again; a restart of the host ends the wait",
};

const REPLICA_BALANCE_TEXTS: Readonly<Record<ReplicaBalanceObstacle, string>> = {
  placement: "shards are on both hosts already, or their zones, machines, apps or rules keep them from the second",
  capacity: "the second host lacks capacity",
  heldBack: "shards are held, or have a rule balance=off or balance=planner",
  movedRecently: "shards were moved a short time ago, or away from the second host",
  changing: "shards are under-replicated or changing their members",
  moveLimit: "other shards are about to move",
};

/** Describes why no replica is moved away from a nearly full host. */
export function fullHostReliefObstaclesText(obstacles: readonly FullHostReliefObstacle[]): string {
  return obstacles.map(reliefObstacleText).join("; ");
}

const reliefObstacleText = renderer<FullHostReliefObstacle>({
  restrained: ({ restraint }) => describeWaitReason(restraint),
  heldBack: ({ by }) =>
    `a shard stays, because ${by.kind === "held" ? `it is ${describeWaitReason(by)}` : `its rule is balance=${by.balance}`}`,
  window: "moves wait for the setting balanceWindow",
  repairs: REPAIRS_FIRST,
  noPlace: "no other host can take them without running out of capacity or worsening their spread",
  unknownShard: "a shard is not known to the masters",
  movedLately: "a shard was moved a short time ago",
  notSettled: "a shard is under-replicated, or has only a witness there",
  moveLimit: MOVE_LIMIT,
});

/** Describes why a replica cannot be moved to a host. */
export const moveObstacleText = renderer<MoveObstacle>({
  unsafe: ({ guard }) => describeWaitReason(guard),
  manualWitness: "it is a witness that was added by hand",
  repairs: REPAIRS_FIRST,
  justLeft: "a replica has just left this host",
  lowRoom: "its disk or heap is nearly full, or would be",
  moveLimit: MOVE_LIMIT,
  lostVoter: ({ replicaId, hostId }) => `replica ${replicaId} on ${hostId} is lost, and is replaced first`,
  voterCount: ({ voters, wanted }) => `the shard has ${voters} of ${pluralize(wanted, "voter")}, and is repaired first`,
  taken: ({ hostId }) => `${hostId} holds a replica of the shard, or data of a former one`,
  noSlot: ({ hostId }) => `no placement rule allows it on ${hostId}`,
  unfit: ({ hostId, obstacle }) => `${hostId} is ${hostObstacleText(obstacle)}`,
  failed: ({ reason }) => `the last operation failed (${reason})`,
});

/** Describes why a member cannot be made the leader. */
export const leaderTransferObstacleText = renderer<LeaderTransferObstacle>({
  notLive: ({ condition, match }) => (condition === "running" ? `it ${lagText(match)}` : `it is ${condition}`),
  trouble: ({ evidence }) => `it is ${evidence}`,
  slow: ({ evidence }) => `the host is slow (${evidence})`,
  host: ({ state }) => `the host is ${state.toLowerCase()}`,
  rule: ({ filters }) => `the shard has the rule leader=${filters}`,
  diskFull: "the disk of the host is full",
  noVoter: "the shard has no voter there",
  chosenLately: "the leader was chosen a short time ago",
  justLeft: "it has just left this host",
  transferLimit: "the limit of concurrent transfers is reached",
});

const moduleStepText = renderer<BlockedPlannerModuleStep>({
  count: ({ wanted, role, members }) =>
    `${pluralize(wanted, role, role === "witness" ? "witnesses" : `${role}s`)}: the shard has ${members}`,
  move: ({ hostId, obstacle }) => `a replica on ${hostId}: ${moveObstacleText(obstacle)}`,
  lead: ({ hostId, obstacle }) => `the leader on ${hostId}: ${leaderTransferObstacleText(obstacle)}`,
});

/** Describes why a split does not begin. */
export const splitObstacleText = renderer<SplitObstacle>({
  backup: "a backup is in progress",
  fewObjects: "the other shards are far smaller, so it holds a few large objects, which a split does not divide",
  window: WINDOW,
  paused: "the scheduler is paused",
  repairs: REPAIRS_FIRST,
  isCopy: ({ keyspace }) => `keyspace ${keyspace} is a copy from a backup: promote it first`,
  noObjects: ({ app }) => `app ${app} has no objects, and only shards of objects can be split`,
  shardsMax: ({ max }) => `a keyspace has at most ${max} shards`,
  creating: ({ shardId }) => `shard ${shardId} is still being created`,
  oneSlot: ({ shardId }) => `shard ${shardId} has only one slot`,
  sizeUnknown: ({ shardId }) => `the size of shard ${shardId} is not known yet`,
  held: ({ shardId, hold }) => `shard ${shardId} is ${describeWaitReason(hold)}`,
  changing: ({ operationId, shardId }) => `operation ${operationId} is changing shard ${shardId}`,
  siblingSplit: ({ operationId, shardId }) =>
    `operation ${operationId} is splitting shard ${shardId} of the same keyspace`,
  unhealthy: ({ shardId, health, doing, waits }) => {
    const why = [doing, describeWaitReasons(waits)].filter((text) => text !== "").join("; ");
    return `shard ${shardId} is not healthy: ${why || health}`;
  },
  noRoom: ({ shardId, hostId, evidence }) => `shard ${shardId} cannot be split, because host ${hostId} has ${evidence}`,
  lowRoom: ({ resource, hostId, shardId }) => capacityShortageText(resource, hostId, shardId),
  hostSplitting: ({ hostId, shardId }) => `${hostId} is splitting shard ${shardId}, so both pauses get longer`,
  longPause: ({ shardId, pauseMs }) => {
    const what = `a split would pause shard ${shardId} for about ${secondsText(pauseMs)}`;
    return `${what}, which is more than ${secondsText(SPLIT_PAUSE_WITHOUT_CONSENT_MS_MAX)}: accept that with --allow-pause`;
  },
  oversized: ({ shardId, pauseMs }) => {
    const command = `drumline shard split ${shardId} --allow-pause`;
    return `shard ${shardId} would pause for about ${Math.ceil(pauseMs / 1_000)} s; to accept that, run ${command}`;
  },
  restrained: ({ restraints }) => `the masters are making no changes at the moment: ${describeWaitReasons(restraints)}`,
  mode: ({ restraint }) => (restraint === undefined ? "hosts are missing" : describeWaitReason(restraint)),
  noLeader: ({ keyspace, firstSlot }) =>
    `the shard of keyspace ${keyspace} that begins at slot ${firstSlot} has no leader`,
  aborted: ({ failures, waitMs }) => {
    const last = failures === 1 ? "the last split was" : `the last ${failures} splits were`;
    return `${last} aborted, and the next one waits for ${secondsText(waitMs)} after that`;
  },
  newHost: ({ calmMs }) => `a host counts when it has been up for ${calmMs / 1_000} s`,
  hostAway: ({ hostId, state }) => `host ${hostId} is ${state}`,
});
