/**
 * Disconnects a peer if its certificate expires, or its CA is removed, while the connection is open. The TLS handshake
 * verifies a certificate only once. A peer with a valid certificate connects again.
 */
import type { DetailedPeerCertificate, TLSSocket } from "node:tls";
import type { Env, TimerHandle } from "../../env/env.js";
import type { Certificates } from "./certificates.js";
import { hasCertificateExpired } from "./connection-expiry.js";
import { hasRemovedCa, intermediatesOf, isCertificateTrusted, type TlsMaterial } from "./material.js";

/** How often expiry is checked. */
const REVIEW_MS = 5_000;
/**
 * A connection may stay open for this long after the peer's certificate expires, because the peer needs up to 10
 * seconds to load a renewed file, and cannot reconnect until then.
 */
const GRACE_MS = 10_000;

/**
 * Monitors the certificates of connected peers, and disconnects a peer whose certificate expires or whose CA is
 * removed.
 */
export class TlsPeers {
  /** Verified certificates, by open socket. */
  readonly #certificates = new Map<TLSSocket, DetailedPeerCertificate>();
  readonly #timer: TimerHandle;
  readonly #unfollow: () => void;
  #material: TlsMaterial;

  constructor(env: Env, own: Pick<Certificates, "current" | "follow">) {
    this.#material = own.current;
    this.#unfollow = own.follow((material) => this.#renew(material));
    this.#timer = env.timers.every(REVIEW_MS, () => {
      this.#disconnect((certificate) => hasCertificateExpired(certificate, env, GRACE_MS));
    });
  }

  /** Starts monitoring the peer certificate of a socket whose handshake has succeeded, until the socket closes. */
  add(socket: TLSSocket): void {
    this.#certificates.set(socket, socket.getPeerCertificate(true));
    socket.once("close", () => this.#certificates.delete(socket));
  }

  close(): void {
    this.#timer.cancel();
    this.#unfollow();
  }

  #renew(material: TlsMaterial): void {
    const before = this.#material;
    this.#material = material;
    if (!hasRemovedCa(material, before)) return;
    this.#disconnect((certificate) => !isCertificateTrusted(certificate, intermediatesOf(certificate), material));
  }

  #disconnect(isRefused: (certificate: DetailedPeerCertificate) => boolean): void {
    for (const [socket, certificate] of this.#certificates) if (isRefused(certificate)) socket.destroy();
  }
}
