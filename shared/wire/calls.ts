/**
 * The method `Calls` of proto/nodehost.proto: a long-lived stream that carries many calls and their answers. A call
 * then costs a few bytes of a message, not a separate HTTP/2 stream.
 */
import { drumline, type MessageType, type Sent } from "#gen/drumline.js";
import { LIMITS } from "../limits.js";
import { decodeProtobuf } from "./safe-reader.js";

const v1 = drumline.v1;

/** Metadata key with the id of the deployment that the caller intends to reach. */
export const DEPLOYMENT_METADATA_KEY = "drumline-deployment";
/** Metadata key with the founding id of that deployment, if the caller knows it. */
export const FOUNDING_METADATA_KEY = "drumline-founding";

/** Returns the payload size of a call: the bytes of its commands, its query or its arguments. */
export function callPayloadBytes({ propose, proposeBatch, read, objectCall, objectBlock, forward }: Sent.Call): number {
  if (objectBlock) return objectBlock.calls?.length ?? 0;
  if (forward) return forward.objectCall?.args?.length ?? 0;
  if (proposeBatch) return (proposeBatch.commands ?? []).reduce((sum, command) => sum + command.length, 0);
  return (propose?.command?.length ?? 0) + (read?.query?.length ?? 0) + (objectCall?.args?.length ?? 0);
}

/**
 * Returns how much a call counts against the limit of open calls. A plain call counts as 1. A `proposeBatch` counts as
 * 1 per command, and an `objectBlock`, which packs many object calls, as 1 per packed call.
 */
export function openCallSlotsOf({ proposeBatch, objectBlock }: Sent.Call): number {
  if (objectBlock) return Math.min(Math.max(1, objectBlock.count ?? 0), LIMITS.blockCallsMax);
  return Math.max(1, proposeBatch?.commands?.length ?? 1);
}

function codec<Outgoing, Incoming>(type: MessageType<Outgoing, Incoming>) {
  return {
    serialize: (value: Outgoing): Buffer => {
      const bytes = type.encode(value).finish();
      return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes);
    },
    deserialize: (bytes: Buffer) => decodeProtobuf(type, bytes),
  };
}

const request = codec(v1.CallsRequest);
const reply = codec(v1.CallsReply);

/** The gRPC definition of `Calls`, the bidirectional stream that carries many calls and their answers. */
export const CALLS_STREAM_METHOD = {
  path: "/drumline.v1.NodeHost/Calls",
  requestStream: true,
  responseStream: true,
  requestSerialize: request.serialize,
  requestDeserialize: request.deserialize,
  responseSerialize: reply.serialize,
  responseDeserialize: reply.deserialize,
} as const;
