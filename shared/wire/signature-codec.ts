/**
 * Adds and removes the signature at the end of a control message (`SignedPart` in proto/control.proto). The signature
 * is an additional protobuf field, which older decoders skip. The last four bytes of the field hold the field's length,
 * so that a receiver can find the signature without decoding the message.
 */
import { drumline } from "#gen/drumline.js";
import { MalformedError } from "../codec/bytes.js";
import { toPlain } from "./plain.js";
import { decodeProtobuf } from "./safe-reader.js";

const v1 = drumline.v1;

/** The signature of a control message between a host and the masters, with what is needed to verify it. */
export interface ControlSignature {
  /** The sender's certificate, then intermediate certificates, in DER encoding. */
  readonly certificates: readonly Uint8Array[];
  readonly signature: Uint8Array;
  /** A random id that the sending process chooses at each start. */
  readonly sender: Uint8Array;
  /** The message's sequence number, which increases with each message of the sender. */
  readonly number: number;
}

/** The encoded protobuf tag of `SignedPart.signature`. */
const PART_TAG = [0xc2, 0x3e] as const;
/** The encoded protobuf tag of `ControlSignature.length`. */
const LENGTH_TAG = 0x7d;
const LENGTH_BYTES = 4;
const CERTIFICATES_MAX = 10;
/** Maximum size of the signature field, enough for a certificate chain. Longer data is not treated as a signature. */
const PART_BYTES_MAX = 64 * 1024;

/** Returns the message with its signature. */
export function appendSignature(message: Uint8Array, signature: ControlSignature): Uint8Array {
  // `length` is a placeholder, overwritten below. It must not be 0, because the encoder omits fields that are 0.
  const part = v1.SignedPart.encode({
    signature: { ...signature, length: 1 },
  }).finish();
  const bytes = new Uint8Array(message.length + part.length);
  bytes.set(message);
  bytes.set(part, message.length);
  new DataView(bytes.buffer).setUint32(bytes.length - LENGTH_BYTES, part.length, true);
  return bytes;
}

/** A received message, separated from its signature. */
export interface MessageAndSignature {
  readonly message: Uint8Array;
  /** Undefined for an unsigned message. */
  readonly signature: ControlSignature | undefined;
}

/** Separates the message from its signature. Throws MalformedError if the signature cannot be decoded. */
export function splitOffSignature(bytes: Uint8Array): MessageAndSignature {
  const start = startOfPart(bytes);
  if (start === undefined) return { message: bytes, signature: undefined };
  const { signature } = decodeProtobuf(v1.SignedPart, bytes.subarray(start));
  if (signature === null || signature.certificates.length < 1 || signature.certificates.length > CERTIFICATES_MAX) {
    throw new MalformedError("a signature without its parts");
  }
  const message = new Uint8Array(bytes.buffer, bytes.byteOffset, start);
  return { message, signature: toPlain.ControlSignature(signature) };
}

function startOfPart(bytes: Uint8Array): number | undefined {
  const lengthAt = bytes.length - LENGTH_BYTES;
  if (lengthAt < 1 || bytes[lengthAt - 1] !== LENGTH_TAG) return undefined;
  const length = new DataView(bytes.buffer, bytes.byteOffset + lengthAt, LENGTH_BYTES).getUint32(0, true);
  const start = bytes.length - length;
  if (length > PART_BYTES_MAX || start < 0) return undefined;
  return bytes[start] === PART_TAG[0] && bytes[start + 1] === PART_TAG[1] ? start : undefined;
}
