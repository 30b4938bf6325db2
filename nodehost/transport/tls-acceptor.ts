/**
 * The accepting side of mutual TLS. It reports every refusal in a frame that peers of all versions can read, even a
 * peer without TLS or with a wrong certificate.
 */
import type { Socket } from "node:net";
import { createServer, type Server, type TLSSocket } from "node:tls";
import { hasCertificateExpired, isHostCertificate } from "../../shared/access/tls/index.js";
import type { Env } from "../../shared/env/env.js";
import { errorText, OpError } from "../../shared/errors.js";
import type { TransportCore } from "./core.js";
import { ONLY_THIS_HOST_USES_TLS_MESSAGE, TLS_HANDSHAKE_RECORD_TYPE, type TransportTls } from "./tls-link.js";

/** A callback that takes over an accepted socket. If `refusal` is set, the peer only gets this error. */
export type AcceptedSocketHandler = (socket: Socket, refusal: OpError | undefined) => void;

/** Runs the TLS handshake on incoming connections from other hosts, and checks each peer's certificate. */
export class TlsAcceptor {
  readonly #core: TransportCore;
  readonly #enter: AcceptedSocketHandler;
  readonly #server: Server;
  readonly #unfollow: () => void;

  constructor(core: TransportCore, { certificates }: TransportTls, enter: AcceptedSocketHandler) {
    this.#core = core;
    this.#enter = enter;
    // Let the handshake succeed even with a bad certificate, and check the certificate afterwards. Only after the
    // handshake can the reason for a refusal be sent to the peer.
    const judged = { requestCert: true, rejectUnauthorized: false, handshakeTimeout: core.limits.connectTimeoutMs };
    this.#server = createServer({ ...judged, ...certificates.current.pem });
    this.#server.on("secureConnection", (socket) => {
      const refusal = refusalOf(socket, core.env);
      if (refusal === undefined) core.tlsPeers?.add(socket);
      enter(socket, refusal);
    });
    this.#server.on("tlsClientError", (error, socket) => {
      core.logSeldom("tls", { peer: socket.remoteAddress, error: errorText(error) }, "no TLS connection with a peer");
      socket.destroy();
    });
    this.#unfollow = certificates.follow(({ pem }) => this.#server.setSecureContext(pem));
  }

  /** Reads the first byte to detect TLS, and puts that byte back for the next reader. */
  accept(socket: Socket): void {
    const core = this.#core;
    const live = { abandon: () => socket.destroy() };
    core.track(live);
    const deadline = core.env.timers.after(core.limits.connectTimeoutMs, live.abandon);
    const peek = (): void => {
      const first: Buffer | null = socket.read(1);
      if (first === null) return;
      deadline.cancel();
      socket.off("readable", peek);
      socket.unshift(first);
      if (first[0] === TLS_HANDSHAKE_RECORD_TYPE) this.#server.emit("connection", socket);
      else this.#enter(socket, new OpError("DL_ERR_TLS", ONLY_THIS_HOST_USES_TLS_MESSAGE));
    };
    socket.on("readable", peek);
    socket.on("error", () => {});
    socket.on("close", () => {
      deadline.cancel();
      core.untrack(live);
    });
  }

  close(): void {
    this.#unfollow();
  }
}

/** Longest name that X.509 allows (ub-common-name). */
const NAME_CHARS_MAX = 64;

/**
 * Returns the error that is sent to a peer whose certificate is refused, or undefined if the certificate is accepted.
 */
function refusalOf(socket: TLSSocket, env: Env): OpError | undefined {
  const certificate = socket.getPeerCertificate();
  if (certificate.raw === undefined) return new OpError("DL_ERR_TLS", "the peer shows no certificate");
  const name = [certificate.subject.CN].flat()[0] ?? "without a name";
  if (!socket.authorized) {
    // The name in a refused certificate is untrusted input, so truncate and quote it.
    const claimed = JSON.stringify(name.slice(0, NAME_CHARS_MAX));
    return new OpError("DL_ERR_TLS", `the certificate of ${claimed} is refused: ${String(socket.authorizationError)}`);
  }
  // A resumed TLS session reuses the verdict of its first handshake, so check the expiry again.
  if (hasCertificateExpired(certificate, env)) {
    return new OpError("DL_ERR_TLS", `the certificate of ${name} expired on ${certificate.valid_to}`);
  }
  if (isHostCertificate(certificate)) return undefined;
  return new OpError("DL_ERR_TLS", `the certificate of ${name} is a client's, not a host's`);
}
