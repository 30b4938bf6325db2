/**
 * Converts the registry between plain types and messages (RegistryView in proto/control.proto, RegistryChange in
 * proto/nodehost.proto). Decoding validates every value and throws MalformedError.
 */
import { drumline } from "#gen/drumline.js";
import { MalformedError } from "../codec/bytes.js";
import { LIMITS } from "../limits.js";
import type { ShardId } from "../types/ids.js";
import type {
  Presence,
  PresenceQuery,
  RegistryChange,
  RegistryHost,
  RegistryShard,
  RegistryView,
  ShardSlots,
} from "../types/registry.js";
import { checkListField, checkNameField, checkOptionalNameField, checkPositiveField, checkUintField } from "./check.js";
import { roleFromWire, roleToWire } from "./membership-codec.js";
import { decodeProtobuf } from "./safe-reader.js";

const v1 = drumline.v1;

const PRESENCES = [undefined, "present", "deleted", "absent"] as const;

/** Encodes a request for the page of the registry that lists the shards after an id, or for the answer to a query. */
export function encodeRegistryRequest(wanted: ShardId | PresenceQuery): Uint8Array {
  // A master that does not know `query` sends a page instead, and the page after the highest id is empty.
  const fields =
    typeof wanted === "number" ? { afterShardId: wanted } : { afterShardId: Number.MAX_SAFE_INTEGER, query: wanted };
  return v1.RegistryRequest.encode(fields).finish();
}

export function decodeRegistryRequest(bytes: Uint8Array): ShardId | PresenceQuery {
  const { afterShardId, query } = decodeProtobuf(v1.RegistryRequest, bytes);
  return query ? presenceQueryFromWire(query) : checkUintField(afterShardId, "afterShardId");
}

/** Throws MalformedError unless the message names a shard or a keyspace. */
export function presenceQueryFromWire({
  shardId,
  name,
  keyspace,
}: drumline.v1.PresenceQuery.$Properties): PresenceQuery {
  if (name) return { name: checkNameField(name, "name") };
  if (keyspace) return { keyspace: checkNameField(keyspace, "keyspace") };
  if (shardId) return { shardId: checkPositiveField(shardId, "shardId") };
  throw new MalformedError("the query is empty, expected shardId, name or keyspace");
}

export function presenceToWire(presence: Presence | undefined): number {
  return PRESENCES.indexOf(presence);
}

/** Returns undefined if the masters did not answer the question. */
export function presenceFromWire(presence: number | null | undefined): Presence | undefined {
  return PRESENCES[presence ?? 0];
}

/** Encodes one page of the registry, which lists the addresses of hosts and the placement of shards. */
export function encodeRegistryView(view: RegistryView): Uint8Array {
  const { hosts, removedHostIds, shards, creatingKeyspaces = [], deletedShardIds = [], presence, ...scalars } = view;
  const rows = { hosts: [...hosts], removedHostIds: [...removedHostIds], shards: shards.map(shardToWire) };
  const lists = { creatingKeyspaces: [...creatingKeyspaces], deletedShardIds: [...deletedShardIds] };
  const answer = presence === undefined ? {} : { presence: presenceToWire(presence) };
  return v1.RegistryView.encode({ ...scalars, ...rows, ...lists, ...answer }).finish();
}

/** Decodes one page of the registry, which lists the addresses of hosts and the placement of shards. */
export function decodeRegistryView(bytes: Uint8Array): RegistryView {
  const m = decodeProtobuf(v1.RegistryView, bytes);
  const deleted = checkListField(m.deletedShardIds, LIMITS.registryShardsMax, "deletedShardIds");
  const presence = presenceFromWire(m.presence);
  return {
    ...rowsFromWire(m),
    ...(deleted.length > 0 && { deletedShardIds: deleted.map((id) => checkUintField(id, "deletedShardIds")) }),
    ...(presence !== undefined && { presence }),
    nextShardId: checkUintField(m.nextShardId, "nextShardId"),
    afterShardId: checkUintField(m.afterShardId, "afterShardId"),
    throughShardId: checkUintField(m.throughShardId, "throughShardId"),
  };
}

export function registryChangeToWire(change: RegistryChange): drumline.v1.RegistryChange.$Properties {
  return {
    revision: change.revision,
    hosts: [...change.hosts],
    removedHostIds: [...change.removedHostIds],
    shards: change.shards.map(shardToWire),
    removedShardIds: [...change.removedShardIds],
    current: change.isCurrent,
    complete: change.isComplete,
    timeMs: change.timeMs ?? 0,
    creatingKeyspaces: [...(change.creatingKeyspaces ?? [])],
    defaultKeyspace: change.defaultKeyspace ?? "",
  };
}

export function registryChangeFromWire(m: drumline.v1.RegistryChange.$Properties): RegistryChange {
  const removed = checkListField(m.removedShardIds, LIMITS.registryShardsMax, "removedShardIds");
  return {
    ...rowsFromWire(m),
    removedShardIds: removed.map((shardId) => checkUintField(shardId, "removedShardIds")),
    isCurrent: m.current ?? false,
    isComplete: m.complete ?? false,
    timeMs: checkUintField(m.timeMs, "timeMs"),
  };
}

type Rows = drumline.v1.RegistryView.$Properties | drumline.v1.RegistryChange.$Properties;

function rowsFromWire(
  m: Rows,
): Pick<RegistryView, "revision" | "hosts" | "removedHostIds" | "shards" | "creatingKeyspaces" | "defaultKeyspace"> {
  const creating = checkListField(m.creatingKeyspaces, LIMITS.registryShardsMax, "creatingKeyspaces");
  const removed = checkListField(m.removedHostIds, LIMITS.registryHostsMax, "removedHostIds");
  return {
    revision: checkUintField(m.revision, "revision"),
    hosts: checkListField(m.hosts, LIMITS.registryHostsMax, "hosts").map(hostFromWire),
    removedHostIds: removed.map((hostId) => checkNameField(hostId, "removedHostIds")),
    shards: checkListField(m.shards, LIMITS.registryShardsMax, "shards").map(shardFromWire),
    ...(creating.length > 0 && {
      creatingKeyspaces: creating.map((keyspace) => checkNameField(keyspace, "creatingKeyspaces")),
    }),
    ...(m.defaultKeyspace ? { defaultKeyspace: checkNameField(m.defaultKeyspace, "defaultKeyspace") } : {}),
  };
}

export function hostFromWire(m: drumline.v1.RegistryHost.$Properties): RegistryHost {
  return {
    hostId: checkNameField(m.hostId, "hostId"),
    raftAddress: checkNameField(m.raftAddress, "raftAddress"),
    apiAddress: checkOptionalNameField(m.apiAddress, "apiAddress"),
    incarnation: checkUintField(m.incarnation, "incarnation"),
  };
}

function shardToWire(shard: RegistryShard): drumline.v1.RegistryShard.$Properties {
  return { ...shard, replicas: shard.replicas.map((r) => ({ ...r, role: roleToWire(r.role) })) };
}

function shardFromWire(m: drumline.v1.RegistryShard.$Properties): RegistryShard {
  return {
    shardId: checkUintField(m.shardId, "shardId"),
    name: checkOptionalNameField(m.name, "name"),
    app: checkOptionalNameField(m.app, "app"),
    configChangeIndex: checkUintField(m.configChangeIndex, "configChangeIndex"),
    leaderReplicaId: checkUintField(m.leaderReplicaId, "leaderReplicaId"),
    leaderTerm: checkUintField(m.leaderTerm, "leaderTerm"),
    replicas: checkListField(m.replicas, LIMITS.wireMembersMax, "replicas").map((r) => ({
      replicaId: checkPositiveField(r.replicaId, "replicaId"),
      hostId: checkNameField(r.hostId, "hostId"),
      role: roleFromWire(r.role),
    })),
    ...(m.slots ? { slots: slotsFromWire(m.slots) } : {}),
    ...(m.copySlots ? { copySlots: slotsFromWire(m.copySlots) } : {}),
    ...(m.retiredSlots ? { retiredSlots: slotsFromWire(m.retiredSlots) } : {}),
  };
}

function slotsFromWire(m: drumline.v1.ShardSlots.$Properties): ShardSlots {
  return {
    keyspace: checkNameField(m.keyspace, "keyspace"),
    firstSlot: checkUintField(m.firstSlot, "firstSlot"),
    lastSlot: checkUintField(m.lastSlot, "lastSlot"),
  };
}
