/**
 * Converts the registry between plain types and messages (RegistryView in proto/control.proto, RegistryChange in
 * proto/nodehost.proto). Decoding validates every value and throws MalformedError.
 */
import { drumline, type Received, type Sent } from "#gen/drumline.js";
import { MalformedError } from "../codec/bytes.js";
import type { ShardId } from "../types/ids.js";
import type { Presence, PresenceQuery, RegistryChange, RegistryShard, RegistryView } from "../types/registry.js";
import { checkNameField } from "./check.js";
import { roleToWire } from "./membership-codec.js";
import { toPlain } from "./plain.js";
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
  return query ? presenceQueryFromWire(query) : afterShardId;
}

/** Throws MalformedError unless the message names a shard or a keyspace. */
export function presenceQueryFromWire({ shardId, name, keyspace }: Received.PresenceQuery): PresenceQuery {
  if (name) return { name: checkNameField(name, "name") };
  if (keyspace) return { keyspace: checkNameField(keyspace, "keyspace") };
  if (shardId) return { shardId };
  throw new MalformedError("the query is empty, expected shardId, name or keyspace");
}

export function presenceToWire(presence: Presence | undefined): number {
  return PRESENCES.indexOf(presence);
}

/** Returns undefined if the masters did not answer the question. */
export function presenceFromWire(presence: number): Presence | undefined {
  return PRESENCES[presence];
}

/** Encodes one page of the registry, which lists the addresses of hosts and the placement of shards. */
export function encodeRegistryView(view: RegistryView): Uint8Array {
  const fields = { ...view, shards: view.shards.map(shardToWire), presence: presenceToWire(view.presence) };
  return v1.RegistryView.encode(fields).finish();
}

/** Decodes one page of the registry, which lists the addresses of hosts and the placement of shards. */
export function decodeRegistryView(bytes: Uint8Array): RegistryView {
  const m = decodeProtobuf(v1.RegistryView, bytes);
  const presence = presenceFromWire(m.presence);
  return { ...toPlain.RegistryView(m), ...(presence && { presence }) };
}

export function registryChangeToWire(change: RegistryChange): Sent.RegistryChange {
  return { ...change, shards: change.shards.map(shardToWire), current: change.isCurrent, complete: change.isComplete };
}

export function registryChangeFromWire(m: Received.RegistryChange): RegistryChange {
  return { ...toPlain.RegistryChange(m), isCurrent: m.current, isComplete: m.complete };
}

function shardToWire(shard: RegistryShard): Sent.RegistryShard {
  return { ...shard, replicas: shard.replicas.map((r) => ({ ...r, role: roleToWire(r.role) })) };
}
