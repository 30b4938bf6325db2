/**
 * Messages for discovery over NATS: a host asks for its deployment id or for the leading master, and the masters of
 * each deployment answer.
 */
import { drumline } from "#gen/drumline.js";
import { MalformedError } from "../codec/bytes.js";
import { toPlain } from "./plain.js";
import { decodeProtobuf } from "./safe-reader.js";

const v1 = drumline.v1;
const REPLY_SUBJECT = /^drumline\.discover\.[0-9a-f]{16}$/;

/** A host's request on NATS for its deployment id or for the leading master. */
export interface DiscoverRequest {
  readonly hostId: string;
  readonly replyTo: string;
  /** True if any master may answer. If false, only the leading master answers. */
  readonly anyMaster: boolean;
}

export function encodeDiscoverRequest(hostId: string, replyTo: string, anyMaster = false): Uint8Array {
  return v1.DiscoverRequest.encode({ hostId, replyTo, anyMaster }).finish();
}

/**
 * Decodes a discovery request. Its `replyTo` must be a discovery reply subject, so that nobody can make a master
 * publish to other subjects.
 */
export function decodeDiscoverRequest(bytes: Uint8Array): DiscoverRequest {
  const { hostId, replyTo, anyMaster } = decodeProtobuf(v1.DiscoverRequest, bytes);
  if (!REPLY_SUBJECT.test(replyTo)) throw new MalformedError("discovery without a reply subject");
  return { hostId, replyTo, anyMaster };
}

export function encodeDiscoverReply(reply: DiscoverReply): Uint8Array {
  return v1.DiscoverReply.encode(reply).finish();
}

/** A master's answer to a `DiscoverRequest`. */
export interface DiscoverReply {
  readonly deploymentId: number;
  /** Addresses of the masters' gRPC API. */
  readonly masters: readonly string[];
  /**
   * False if the host must send a full report. True if the host may continue to send delta reports, which list only
   * what has changed.
   *
   * A master that lacks the host's earlier data cannot use its deltas, and needs a full report. It still answers true
   * while it is too busy to receive that report.
   */
  readonly takesDeltas: boolean;
}

export function decodeDiscoverReply(bytes: Uint8Array): DiscoverReply {
  return toPlain.DiscoverReply(decodeProtobuf(v1.DiscoverReply, bytes));
}
