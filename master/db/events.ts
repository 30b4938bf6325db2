/**
 * Derives events from the commands of shard 0. Operators see these events in the event log. An event is derived when
 * its command is applied, so that all masters record the same events.
 */

import { isKindOf } from "../../shared/codec/record.js";
import { pluralize } from "../../shared/text/count.js";
import type { MasterCommand } from "./commands.js";
import { OPERATOR_COMMANDS, type OperatorCommand } from "./operator-commands.js";
import type { MasterCommandResult } from "./result.js";
import { KEYSPACE_COMMANDS, type KeyspaceCommand } from "./state/keyspaces.js";
import {
  describeTenant,
  nameAfterReplacement,
  REPLACEMENT_COMMANDS,
  type Replacement,
  type ReplacementCommand,
} from "./state/replacements.js";
import { RESTORED_KEYSPACE_COMMANDS, type RestoredKeyspaceCommand } from "./state/restored-keyspaces.js";
import type { SplitCommand } from "./state/splits.js";
import type { MasterState } from "./state/state.js";
import { isFeatureEnabled } from "./state/supports.js";
import type { EventSeverity, HostRecord, NewEvent, Operation } from "./state/types.js";

/** The parts of the state that are needed to describe a command in an event, from before the command was applied. */
export interface StateBeforeCommand {
  readonly host: HostRecord | undefined;
  readonly operation: Operation | undefined;
  readonly replacement: Replacement | undefined;
  /** The name that the old data of `replacement` gets. */
  readonly replacedName: string | undefined;
  /** True if the command creates a keyspace that already existed. */
  readonly hadKeyspace: boolean;
  /**
   * Formats a count with its noun. Below feature level 9 it always uses the plural ("1 voters"), as older masters do,
   * because all masters must store the same text.
   */
  readonly count: (count: number, noun: string) => string;
  /** Returns the subject for the events of a keyspace. */
  readonly subjectOf: (keyspace: string) => string;
}

export function captureStateBeforeCommand(state: MasterState, command: MasterCommand): StateBeforeCommand {
  const hostId =
    command.kind === "registerHost" ? command.host.hostId : command.kind === "removeHost" ? command.hostId : "";
  const host = hostId === "" ? undefined : state.hosts.get(hostId);
  const ends = command.kind === "finishOperation" || command.kind === "cancelOperation";
  const operation = ends ? state.operations.get(command.operationId) : undefined;
  const hadKeyspace = command.kind === "createKeyspace" && state.keyspaces.has(command.spec.name);
  const replacement = command.kind === "advanceReplacement" ? state.replacements.get(command.copyShardId) : undefined;
  return {
    host,
    operation,
    replacement,
    replacedName: replacement && nameAfterReplacement(state, replacement),
    hadKeyspace,
    count: isFeatureEnabled(state, "commandsOf09") ? pluralize : alwaysPlural,
    subjectOf: keyspaceSubjectAt(state),
  };
}

/** The subject of the events of a keyspace. */
export function keyspaceSubject(keyspace: string): string {
  return `keyspace:${keyspace}`;
}

/** Masters of 0.10 store no subject for a keyspace, and all masters must store the same event. */
function keyspaceSubjectAt(state: MasterState): (keyspace: string) => string {
  return isFeatureEnabled(state, "commandsOf11") ? keyspaceSubject : () => "";
}

function alwaysPlural(count: number, noun: string): string {
  return `${count} ${noun}s`;
}

export function eventForCommand(
  command: MasterCommand,
  result: MasterCommandResult,
  was: StateBeforeCommand,
): NewEvent | undefined {
  if (isKindOf(RESTORED_KEYSPACE_COMMANDS, command)) return restoredKeyspaceEvent(command, result, was);
  if (isKindOf(REPLACEMENT_COMMANDS, command)) return replacementEvent(command, was);
  switch (command.kind) {
    case "registerHost":
      return hostEvent(command, was.host);
    case "removeHost":
      if (was.host?.removed === true) return undefined;
      return event(command.atMs, "warning", "host.removed", { subject: command.hostId, text: command.reason });
    case "setMaintenance": {
      const text = command.untilMs === 0 ? "maintenance ended" : `in maintenance: ${command.reason}`;
      return event(command.atMs, "info", "host.maintenance", { subject: command.hostId, text });
    }
    case "setDraining": {
      const text = command.draining ? "its replicas are to leave" : "draining ended";
      return event(command.atMs, "info", "host.draining", { subject: command.hostId, text });
    }
    case "createShard": {
      const text = `${command.spec.app}, ${was.count(command.spec.voters, "voter")}`;
      return event(command.atMs, "info", "shard.created", { subject: `shard:${result.id}`, text });
    }
    case "tombstoneShard":
      return event(command.atMs, "warning", "shard.deleted", {
        subject: `shard:${command.shardId}`,
        text: command.reason,
      });
    case "openOperation": {
      const text = `operation ${result.id} ${command.operation}: ${command.reason}`;
      return event(command.atMs, "info", "operation.opened", { subject: `shard:${command.shardId}`, text });
    }
    case "finishOperation":
      return operationEvent(command, was.operation);
    case "cancelOperation":
      return operationEvent({ ...command, state: "canceled", note: command.reason }, was.operation);
    case "adoptShards": {
      const text = `taken over as hosts report them: ${command.entries.map(({ shardId }) => shardId).join(" ")}`;
      return result.id === 0 ? undefined : event(command.atMs, "warning", "shard.adopted", { subject: "", text });
    }
    case "changeSpec":
      return event(command.atMs, "info", "shard.changed", {
        subject: `shard:${command.shardId}`,
        text: command.reason,
      });
    case "recoverShards": {
      const ids = command.entries.map(({ shardId }) => shardId);
      const subject = ids.length === 1 ? `shard:${ids[0]}` : "";
      const text = `${command.reason}: from one survivor each: shards ${ids.join(" ")}`;
      return event(command.atMs, "alert", "shard.recovery", { subject, text });
    }
    case "confirmLineage": {
      const text = `lineage ${command.lineage} of the masters' own shard is confirmed: ${command.reason}`;
      return event(command.atMs, "warning", "masters.recovered", { subject: "", text });
    }
    case "quarantine": {
      const text = `replicas ${command.replicaIds.join(", ")} differ and are replaced: ${command.reason}`;
      return event(command.atMs, "alert", "shard.diverged", { subject: `shard:${command.shardId}`, text });
    }
    case "releaseQuarantine": {
      const text = `its replicas may run again: ${command.reason}`;
      return event(command.atMs, "warning", "shard.released", { subject: `shard:${command.shardId}`, text });
    }
    default:
      if (isKindOf(KEYSPACE_COMMANDS, command))
        return was.hadKeyspace ? undefined : keyspaceEvent(command, result, was);
      return isKindOf(OPERATOR_COMMANDS, command) ? operatorEvent(command) : undefined;
  }
}

function keyspaceEvent(
  c: KeyspaceCommand,
  { id }: MasterCommandResult,
  { count, subjectOf }: StateBeforeCommand,
): NewEvent | undefined {
  switch (c.kind) {
    case "createKeyspace": {
      const text = `keyspace ${c.spec.name}: ${count(c.shardIds.length, "shard")} of ${c.spec.app}`;
      return event(c.atMs, "info", "keyspace.created", { subject: subjectOf(c.spec.name), text });
    }
    case "createKeyspaceShard": {
      const text = `of keyspace ${c.keyspace}, from slot ${c.firstSlot} on`;
      return event(c.atMs, "info", "shard.created", { subject: `shard:${id}`, text });
    }
    case "limitKeyspace":
    case "changeKeyspace": {
      const text = `keyspace ${c.keyspace}: ${c.reason}`;
      return event(c.atMs, "info", "keyspace.changed", { subject: subjectOf(c.keyspace), text });
    }
    case "deleteKeyspace": {
      const text = `keyspace ${c.keyspace}, ${c.deletesShards ? "with" : "without"} its shards: ${c.reason}`;
      return event(c.atMs, "warning", "keyspace.deleted", { subject: subjectOf(c.keyspace), text });
    }
  }
}

/** Returns the event for a split command, if it has one. `state` is the state after the command was applied. */
export function eventForSplitCommand(c: SplitCommand, state: MasterState): NewEvent | undefined {
  if (c.kind === "setWantedShards") {
    const text = `keyspace ${c.keyspace}: shards ${c.wanted}: ${c.reason}`;
    const subject = keyspaceSubjectAt(state)(c.keyspace);
    return event(c.atMs, "info", "keyspace.changed", { subject, text });
  }
  const split = state.splits.get(c.shardId);
  if (split === undefined) return undefined;
  const tell = (kind: string, text: string): NewEvent =>
    event(c.atMs, "info", kind, { subject: `shard:${c.shardId}`, text: `operation ${split.splitId} split${text}` });
  if (c.kind === "beginSplit") return tell("operation.opened", `: ${c.reason}`);
  const tookMs = Math.max(0, c.atMs - split.begunAtMs);
  if (split.stage === "undone") return tell("shard.thawed", `: the shard runs again after ${tookMs} ms`);
  if (c.kind === "endSplit") return tell("operation.done", ` done after ${tookMs} ms`);
  const halves = split.children.map((to) => `slots ${to.firstSlot}-${to.lastSlot} to shard ${to.shardId}`);
  return tell("shard.split", ` in keyspace ${split.keyspace}: ${halves.join(", ")}`);
}

function restoredKeyspaceEvent(
  c: RestoredKeyspaceCommand,
  { id }: MasterCommandResult,
  { count, subjectOf }: StateBeforeCommand,
): NewEvent | undefined {
  const tell = (kind: string, text: string, subject = ""): NewEvent => event(c.atMs, "info", kind, { subject, text });
  if (c.kind === "createCopy")
    return tell("copy.begun", `${c.spec.name}: ${count(c.places.length, "shard")} from ${c.source}`);
  if (c.kind === "finishCopy") return id === 0 ? undefined : tell("copy.restored", c.reason);
  return tell("copy.promoted", `${c.keyspace} is keyspace ${c.name}: ${c.reason}`, subjectOf(c.name));
}

function replacementEvent(c: ReplacementCommand, was: StateBeforeCommand): NewEvent | undefined {
  const replacement = c.kind === "beginReplacement" ? c.replacement : was.replacement;
  if (replacement === undefined) return undefined;
  const { isKeyspace, oldShardIds, newShardIds, source } = replacement;
  const subject = isKeyspace ? was.subjectOf(replacement.name) : `shard:${oldShardIds[0]}`;
  const tell = (severity: EventSeverity, kind: string, text: string): NewEvent =>
    event(c.atMs, severity, kind, { subject, text: `${describeTenant(replacement)} ${text}` });
  if (c.kind === "beginReplacement") return tell("info", "replacement.begun", `returns to ${source}: ${c.reason}`);
  if (c.to === "abandoned") {
    const why = "it or its restored copy was deleted or renamed; if it is sealed, repeat drumline restore --replace";
    return tell("alert", "replacement.abandoned", `is not replaced, because ${why}`);
  }
  const old = `its old data is sealed, and kept as ${was.replacedName}`;
  const text = `is restored in ${isKeyspace ? "shards" : "shard"} ${newShardIds.join(" ")}`;
  return c.to === "activating" ? tell("warning", "replacement.switched", `${text}; ${old}`) : undefined;
}

function hostEvent(
  command: Extract<MasterCommand, { kind: "registerHost" }>,
  was: HostRecord | undefined,
): NewEvent | undefined {
  const { host, atMs } = command;
  const { hostId, raftAddress, incarnation, dataSetId } = host;
  const tell = (severity: EventSeverity, kind: string, text: string): NewEvent =>
    event(atMs, severity, kind, { subject: hostId, text });
  if (was === undefined) return tell("info", "host.joined", `at ${raftAddress}`);
  if (was.dataSetId !== dataSetId) return tell("warning", "host.wiped", "came back with another data directory");
  if (was.incarnation.counter !== incarnation.counter) {
    return tell("info", "host.restarted", `start ${incarnation.counter}`);
  }
  if (was.raftAddress !== raftAddress) return tell("info", "host.moved", `from ${was.raftAddress} to ${raftAddress}`);
  return undefined;
}

function operatorEvent(c: OperatorCommand): NewEvent | undefined {
  switch (c.kind) {
    case "drainHosts": {
      const text = c.draining ? `its replicas are to leave: ${c.reason}` : `draining ended: ${c.reason}`;
      return event(c.atMs, "info", "host.draining", { subject: c.hostIds.join(" "), text });
    }
    case "acknowledgeLoss": {
      const text = c.acknowledged ? `taken for lost: ${c.reason}` : `counts again: ${c.reason}`;
      return event(c.atMs, "warning", "host.acknowledged", { subject: c.hostIds.join(" "), text });
    }
    case "setScheduler": {
      const text = c.paused ? `paused: ${c.reason}` : `resumed: ${c.reason}`;
      return event(c.atMs, "warning", "scheduler", { subject: "", text });
    }
    case "holdShard": {
      const text = c.untilMs === 0 ? `the hold ended: ${c.reason}` : `left alone: ${c.reason}`;
      return event(c.atMs, "info", "shard.hold", { subject: `shard:${c.shardId}`, text });
    }
    case "cancelOperation":
      return undefined;
  }
}

interface OperationEnd {
  readonly operationId: number;
  readonly state: string;
  readonly note: string;
  readonly atMs: number;
}

function operationEvent(command: OperationEnd, operation: Operation | undefined): NewEvent | undefined {
  if (operation === undefined) return undefined;
  const { state, note, atMs, operationId } = command;
  const severity = state === "failed" ? "warning" : "info";
  const text = `operation ${operationId} ${operation.kind} ${state}${note === "" ? "" : `: ${note}`}`;
  return event(atMs, severity, `operation.${state}`, { subject: `shard:${operation.shardId}`, text });
}

function event(
  atMs: number,
  severity: EventSeverity,
  kind: string,
  rest: { readonly subject: string; readonly text: string },
): NewEvent {
  return { atMs, severity, event: kind, ...rest };
}
