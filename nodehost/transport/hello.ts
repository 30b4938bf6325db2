/**
 * The handshake of every connection. The connecting side sends Hello; the accepting side answers with its own Hello and
 * Accept or Refuse; then the connecting side sends Accept or Refuse. No other frame is read before both sides have
 * accepted.
 *
 * Bodies, after the frame header. Later versions may only append fields:
 *   Hello   u32 magic, u8 lane, u8 zero, u16 wireVersionMin, u16 wireVersionMax, u64 deploymentId, 16 bytes hostId,
 *           16 bytes dataSetId, u32 incarnation, 8 bytes nonce, u64 recovered WAL sequence, text raftAddress;
 *           then the build: u32 known feature level,
 *           u32 required feature level, text version, u64 sender's start time (wall clock; optional; 0 if unknown);
 *           then the clock, which hosts send if they have masters: u64 host's time, text machine
 *   Accept  nothing
 *   Refuse  text code, text detail
 */
import { type ByteReader, ByteWriter, MalformedError } from "../../shared/codec/bytes.js";
import type { Crc32 } from "../../shared/codec/crc32.js";
import { errorText, isErrorCode, isOpError, OpError } from "../../shared/errors.js";
import { type Build, PEER_FEATURE_LEVEL_MIN, peerTooOldMessage } from "../../shared/types/features.js";
import { isUuid, type Target } from "../../shared/types/ids.js";
import { isAddress, parseAddress } from "./address.js";
import { beginFrame, FrameKind, sealFrame, WIRE_VERSION_MAX, WIRE_VERSION_MIN } from "./frame.js";
import type { Hello } from "./port.js";

/** "DRML" as little-endian u32. */
const HELLO_MAGIC = 0x4c4d5244;
/** Maximum size of a frame during the handshake. */
export const HANDSHAKE_FRAME_BYTES_MAX = 2048;
const DETAIL_CHARS_MAX = 300;
const MACHINE_CHARS_MAX = 256;
const NONCE = /^[0-9a-f]{16}$/;

/** Purpose of a connection, set in its Hello. */
export const Lane = { Messages: 0, Snapshot: 1 } as const;
export type Lane = (typeof Lane)[keyof typeof Lane];

/** The content of a Hello frame: the sender's identity, and the purpose of the connection. */
export interface HelloFrameBody {
  readonly lane: Lane;
  readonly hello: HelloWithBuild;
}

/**
 * A handshake message (hello) with the sender's build: its release version and its feature levels. A peer without
 * a build is too old.
 */
export interface HelloWithBuild extends Hello {
  readonly build?: HelloBuild | undefined;
  /** Sent only together with `build`. */
  readonly clock?: HelloClock | undefined;
}

/** The reading of the sender's wall clock that a hello carries. */
export interface HelloClock {
  /** The sender's time when it wrote the hello, in milliseconds since 1970. */
  readonly timeMs: number;
  /** Name of the sender's machine. Hosts with the same name share a clock. */
  readonly machine: string;
}

/** The sender's release version and feature level, and the feature level that the sender requires of its peers. */
export interface HelloBuild extends Build {
  /** Peers that do not support this feature level are refused. */
  readonly requiredLevel: number;
}

/**
 * The fields of the handshake message (hello) that the host supplies. The transport adds the address, and the wire
 * versions if they are missing.
 */
export type LocalHello = Omit<HelloWithBuild, "raftAddress" | "wireVersionMin" | "wireVersionMax"> &
  Partial<Pick<Hello, "wireVersionMin" | "wireVersionMax">>;

/**
 * Returns the full handshake message, by adding the address and the default wire versions to `local`. Throws
 * DL_ERR_INVALID_ARGUMENT if an id has the wrong format.
 */
export function buildFullHello(local: LocalHello, raftAddress: string): HelloWithBuild {
  const { deploymentId, hostId, dataSetId, incarnation, recoveredWalSequence, build, clock } = local;
  if (!isUuid(hostId)) throw new OpError("DL_ERR_INVALID_ARGUMENT", `hostId ${hostId}, expected a UUID`);
  if (!isUuid(dataSetId)) throw new OpError("DL_ERR_INVALID_ARGUMENT", `dataSetId ${dataSetId}, expected a UUID`);
  if (!NONCE.test(incarnation.nonce)) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `nonce ${incarnation.nonce}, expected 16 hexadecimal digits`);
  }
  return {
    wireVersionMin: local.wireVersionMin ?? WIRE_VERSION_MIN,
    wireVersionMax: local.wireVersionMax ?? WIRE_VERSION_MAX,
    deploymentId,
    hostId,
    dataSetId,
    incarnation,
    recoveredWalSequence,
    raftAddress,
    ...(build === undefined ? {} : { build }),
    ...(clock === undefined ? {} : { clock }),
  };
}

/** Throws an OpError to refuse a peer that belongs to another deployment or has an incompatible protocol version. */
export function checkPeerCompatible(local: Hello, peer: Hello): void {
  if (local.deploymentId !== peer.deploymentId) {
    const detail = `deployment ${peer.deploymentId} at ${peer.raftAddress}, expected ${local.deploymentId}`;
    throw new OpError("DL_ERR_DEPLOYMENT_MISMATCH", detail);
  }
  const version = Math.min(local.wireVersionMax, peer.wireVersionMax);
  if (version < local.wireVersionMin || version < peer.wireVersionMin) {
    const theirs = `${peer.wireVersionMin} to ${peer.wireVersionMax}`;
    const ours = `${local.wireVersionMin} to ${local.wireVersionMax}`;
    throw new OpError("DL_ERR_VERSION", `${peer.raftAddress} speaks wire versions ${theirs}, expected ${ours}`);
  }
}

/**
 * Throws DL_ERR_VERSION if the peer's release is too old for this release. Too old means that the peer's feature level
 * is below PEER_FEATURE_LEVEL_MIN.
 *
 * The check is skipped if this host already requires its peers to have at least PEER_FEATURE_LEVEL_MIN. In that case
 * nodehost/peers/peer-rules.ts refuses the peer. That module's error is more useful, because it names a shorter upgrade
 * path.
 *
 * It would be simpler to announce PEER_FEATURE_LEVEL_MIN as `requiredLevel` in the hello. But an older master exits
 * when a peer requires a level unknown to that master, so one new master would stop all other masters.
 *
 * The check is made here, and not in a wrapper around the transport, because a custom transport might not forward the
 * peer's build.
 */
export function checkPeerNotTooOld({ build: own }: HelloWithBuild, { build, raftAddress }: HelloWithBuild): void {
  if (own === undefined || Math.max(own.requiredLevel, build?.featureLevel ?? 0) >= PEER_FEATURE_LEVEL_MIN) return;
  throw new OpError("DL_ERR_VERSION", `${raftAddress} ${peerTooOldMessage(build?.version)}`);
}

/** Throws if `target` is a host id and the peer has a different one. */
export function checkExpectedHost(target: Target, peer: Hello): void {
  if (isAddress(target) || peer.hostId === target) return;
  throw new OpError("DL_ERR_UNREACHABLE", `host ${peer.hostId} answers at ${peer.raftAddress}, expected ${target}`);
}

/** Appends a Hello frame, with which each side of a connection introduces itself. */
export function writeHello(w: ByteWriter, greeting: HelloFrameBody, crc: Crc32): void {
  const { hello, lane } = greeting;
  const start = beginFrame(w, FrameKind.Hello);
  w.u32(HELLO_MAGIC).u8(lane).u8(0).u16(hello.wireVersionMin).u16(hello.wireVersionMax).u64(hello.deploymentId);
  writeHex(w, hello.hostId.replaceAll("-", ""));
  writeHex(w, hello.dataSetId.replaceAll("-", ""));
  w.u32(hello.incarnation.counter);
  writeHex(w, hello.incarnation.nonce);
  w.u64(hello.recoveredWalSequence).text(hello.raftAddress);
  const { build, clock } = hello;
  if (build !== undefined) {
    w.u32(build.featureLevel).u32(build.requiredLevel).text(build.version);
    if (build.startedAtMs !== undefined || clock !== undefined) w.u64(build.startedAtMs ?? 0);
    if (clock !== undefined) w.u64(clock.timeMs).text(clock.machine.slice(0, MACHINE_CHARS_MAX));
  }
  sealFrame(w, { start, end: w.length }, 0, crc);
}

/** Decodes the body of a Hello frame. Throws MalformedError. */
export function readHello(r: ByteReader): HelloFrameBody {
  if (r.u32() !== HELLO_MAGIC) throw new MalformedError("the peer's first frame is not a Drumline handshake");
  const lane = r.u8();
  if (lane !== Lane.Messages && lane !== Lane.Snapshot) throw new MalformedError(`unknown lane ${lane}`);
  r.u8();
  const wireVersionMin = r.u16();
  const wireVersionMax = r.u16();
  const deploymentId = r.u64();
  const hostId = uuidText(readHex(r, 16));
  const dataSetId = uuidText(readHex(r, 16));
  const incarnation = { counter: r.u32(), nonce: readHex(r, 8) };
  const recoveredWalSequence = r.u64();
  const raftAddress = r.text();
  const build = r.remaining === 0 ? undefined : readBuild(r);
  const clock = r.remaining === 0 ? undefined : { timeMs: r.u64(), machine: r.text() };
  if (wireVersionMin > wireVersionMax) throw new MalformedError("the peer's minimum wire version is above its maximum");
  checkRaftAddress(raftAddress);
  const ids = { deploymentId, hostId, dataSetId, incarnation };
  return {
    lane,
    hello: {
      wireVersionMin,
      wireVersionMax,
      ...ids,
      recoveredWalSequence,
      raftAddress,
      ...(build === undefined ? {} : { build }),
      ...(clock === undefined ? {} : { clock }),
    },
  };
}

function readBuild(r: ByteReader): HelloBuild {
  const build = { featureLevel: r.u32(), requiredLevel: r.u32(), version: r.text() };
  return r.remaining < 8 ? build : { ...build, startedAtMs: r.u64() };
}

function checkRaftAddress(text: string): void {
  try {
    if (parseAddress(text).port > 0) return;
  } catch {
    // An unparsable address gets the same error as port 0, below.
  }
  throw new MalformedError("hello without a usable address");
}

/** Appends an Accept frame, which tells the peer that this host accepts its handshake. */
export function writeAcceptFrame(w: ByteWriter, crc: Crc32): void {
  const start = beginFrame(w, FrameKind.Accept);
  sealFrame(w, { start, end: w.length }, 0, crc);
}

/** Appends a Refuse frame, which tells the peer why this host refuses the connection. */
export function writeRefuseFrame(w: ByteWriter, error: OpError, crc: Crc32): void {
  const start = beginFrame(w, FrameKind.Refuse);
  writeErrorForPeer(w, error);
  sealFrame(w, { start, end: w.length }, 0, crc);
}

/** Appends the code and the truncated message of an error to the body of a frame. `readErrorFromPeer` decodes them. */
export function writeErrorForPeer(w: ByteWriter, error: OpError): void {
  w.text(error.code).text(error.message.slice(0, DETAIL_CHARS_MAX));
}

/** Prefix of errors that the peer sent. */
export const PEER_ERROR_PREFIX = "the peer answered: ";

/** Decodes an error from the peer. A code that this version does not know becomes DL_ERR_REJECTED. */
export function readErrorFromPeer(r: ByteReader): OpError {
  const code = r.text();
  const detail = r.text();
  if (isErrorCode(code)) return new OpError(code, `${PEER_ERROR_PREFIX}${detail}`);
  return new OpError("DL_ERR_REJECTED", `the peer answered ${code.slice(0, 64)}: ${detail}`);
}

/** Converts any thrown value to an error that can be sent to a peer. */
export function toErrorForPeer(error: unknown): OpError {
  if (isOpError(error)) return error;
  if (error instanceof MalformedError) return new OpError("DL_ERR_MALFORMED", error.message);
  return new OpError("DL_ERR_REJECTED", errorText(error), { cause: error });
}

/** A frame without body, in a buffer of its own. */
export function encodeEmptyFrame(kind: FrameKind, durableSequence: number, crc: Crc32): Uint8Array {
  const w = new ByteWriter(32);
  const start = beginFrame(w, kind);
  sealFrame(w, { start, end: w.length }, durableSequence, crc);
  return w.finish();
}

function writeHex(w: ByteWriter, digits: string): void {
  for (let i = 0; i < digits.length; i += 2) w.u8(Number.parseInt(digits.slice(i, i + 2), 16));
}

function readHex(r: ByteReader, count: number): string {
  let digits = "";
  for (let i = 0; i < count; i++) digits += r.u8().toString(16).padStart(2, "0");
  return digits;
}

function uuidText(d: string): string {
  return `${d.slice(0, 8)}-${d.slice(8, 12)}-${d.slice(12, 16)}-${d.slice(16, 20)}-${d.slice(20)}`;
}
