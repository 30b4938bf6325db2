/** The handshake between two simulated hosts, encoded and decoded as on TCP. */
import { ByteReader, ByteWriter } from "../../../shared/codec/bytes.js";
import { OpError } from "../../../shared/errors.js";
import type { ConnectionCloseReason } from "../../transport/connection.js";
import { FRAME_HEADER_BYTES } from "../../transport/frame.js";
import { Lane, PEER_ERROR_PREFIX, readHello, toErrorForPeer, writeHello } from "../../transport/hello.js";
import type { Hello } from "../../transport/port.js";
import type { SimStation } from "./sim-world.js";

/**
 * Lets both hosts check each other's hello (handshake message). If either host refuses the other, returns the error as
 * `local` would see it.
 */
export function simulateHandshake(
  local: SimStation,
  remote: SimStation,
  lane: Lane,
  expect: (peer: Hello) => void,
): ConnectionCloseReason | undefined {
  const ours = roundTripHello(local, lane);
  const theirs = roundTripHello(remote, lane);
  try {
    remote.admit(ours, lane);
  } catch (cause) {
    remote.core.counters.refusedConnections += 1;
    const error = toErrorForPeer(cause);
    remote.core.refused(ours.hostId, error, false);
    return { error: new OpError(error.code, `${PEER_ERROR_PREFIX}${error.message}`), refusedBy: "peer" };
  }
  try {
    local.core.admit(theirs);
    expect(theirs);
  } catch (cause) {
    const error = toErrorForPeer(cause);
    local.core.counters.refusedConnections += 1;
    remote.core.refused(ours.hostId, error, true);
    if (lane === Lane.Snapshot) remote.freeSnapshotSlot();
    return { error, refusedBy: "us" };
  }
  local.core.learn(theirs);
  remote.core.learn(ours);
  remote.greeted(ours);
  return undefined;
}

/** Returns a host's handshake message as the peer would decode it. */
export function roundTripHello(of: SimStation, lane: Lane): Hello {
  const w = new ByteWriter();
  writeHello(w, { hello: of.core.hello(), lane }, of.core.env.crc32);
  return readHello(new ByteReader(w.view(), FRAME_HEADER_BYTES)).hello;
}
