/**
 * Mutual TLS for the TCP transport: its options, the connecting side, and errors. Both sides verify that the peer has a
 * host certificate signed by the CA (shared/access/tls/identity.ts); the connecting side also checks the name that it dialed.
 */
import { connect, isIP, type Socket } from "node:net";
import { checkServerIdentity, connect as tlsConnect } from "node:tls";
import { type Certificates, isHostCertificate } from "../../shared/access/tls/index.js";
import { errorText, isOpError, OpError } from "../../shared/errors.js";
import type { HostPort } from "../../shared/input/host-port.js";

/** The settings for mutual TLS between hosts. */
export interface TransportTls {
  readonly certificates: Pick<Certificates, "current" | "follow">;
  /** If true, the peer's certificate must contain the name or address that this host has dialed. */
  readonly checkHostName: boolean;
}

/**
 * TLS_HANDSHAKE_RECORD_TYPE and TLS_MAJOR are the first two bytes of a TLS connection. The third is the minor version.
 *
 * A host without TLS misreads these bytes as the start of a frame's little-endian length. For example, 16 03 01 (hex)
 * gives at least 66,326. Such a length is above HANDSHAKE_FRAME_BYTES_MAX, so the host refuses the connection
 * immediately.
 */
export const TLS_HANDSHAKE_RECORD_TYPE = 0x16;
const TLS_MAJOR = 0x03;
/** Fatal TLS alert "protocol version", the answer of a host without TLS. */
export const TLS_PROTOCOL_VERSION_ALERT = new Uint8Array([0x15, TLS_MAJOR, 0x03, 0, 2, 2, 70]);
/** Idle time after which the kernel probes a connection. */
const KEEP_ALIVE_MS = 10_000;

const BOTH = "give both sides mutualTls (tlsCa, tlsCert, tlsKey of a process), or none";

/** True if the bytes are the start of a TLS handshake. A host without TLS recognizes a peer with TLS this way. */
export function isTlsHandshakeStart(bytes: Uint8Array): boolean {
  return bytes[0] === TLS_HANDSHAKE_RECORD_TYPE && bytes[1] === TLS_MAJOR;
}

export const ONLY_PEER_USES_TLS_MESSAGE = `the peer speaks TLS and this host does not: ${BOTH}`;
export const ONLY_THIS_HOST_USES_TLS_MESSAGE = `this host speaks TLS and the peer does not: ${BOTH}`;

/**
 * Opens a connection. With TLS, the socket is ready for use after its `secureConnect` event, when the peer's
 * certificate has been verified.
 */
export function openPeerSocket(address: HostPort, tls: TransportTls | undefined): Socket {
  const socketOptions = { ...address, noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEP_ALIVE_MS };
  if (tls === undefined) return connect(socketOptions);
  const socket = tlsConnect({
    ...address,
    // An IP address is not allowed as a TLS server name.
    servername: isIP(address.host) === 0 ? address.host : "",
    secureContext: tls.certificates.current.context,
    checkServerIdentity: (name, certificate) => {
      if (!isHostCertificate(certificate)) return new OpError("DL_ERR_TLS", "the peer's certificate is not a host's");
      return tls.checkHostName ? checkServerIdentity(name, certificate) : undefined;
    },
  });
  socket.once("connect", () => socket.setNoDelay(true).setKeepAlive(true, KEEP_ALIVE_MS));
  return socket;
}

/** Error codes of OpenSSL and Node for an invalid certificate or protocol. */
const TLS_PROBLEM =
  /^(CERT_|CRL_|UNABLE_TO_|ERROR_IN_|SELF_SIGNED|DEPTH_ZERO|INVALID_|PATH_LENGTH|HOSTNAME|ERR_(SSL|TLS)_)/;
const NO_TLS = /^ERR_SSL_(WRONG_VERSION_NUMBER|TLSV1_ALERT_PROTOCOL_VERSION)$/;

/** Returns DL_ERR_TLS if a socket's error was caused by TLS, otherwise undefined. */
export function tlsErrorOf(error: NodeJS.ErrnoException): OpError | undefined {
  if (isOpError(error)) return error;
  const { code = "" } = error;
  if (NO_TLS.test(code)) return new OpError("DL_ERR_TLS", `the peer does not speak TLS and this host does: ${BOTH}`);
  if (!TLS_PROBLEM.test(code)) return undefined;
  return new OpError("DL_ERR_TLS", `the peer's certificate is refused: ${errorText(error)} (${code})`, {
    cause: error,
  });
}
