/**
 * The open TLS connections of a server, with the certificate of each. TLS checks a certificate only in the handshake,
 * and a resumed session skips even that check. So the server must notice by itself when a certificate expires or its CA
 * is removed.
 *
 * Invariant: a connection is judged by its own certificate only.
 */
import type { X509Certificate } from "node:crypto";
import type { PeerCertificate, TLSSocket } from "node:tls";
import type { Env } from "../env/env.js";
import { hasCertificateExpired, intermediatesOf, isCertificateTrusted, type TlsMaterial } from "./tls/index.js";

/**
 * A connection is closed this long before its certificate expires, so that the client reconnects and presents its
 * renewed certificate.
 */
const RENEW_AHEAD_MS = 20_000;
/** Number of intermediate CAs that are remembered for resumed sessions. */
const INTERMEDIATES_MAX = 256;

/** What a server knows about the credentials of one open TLS connection. */
export interface ConnectionAuthState {
  /** The client's certificate. Undefined if the client has not presented one. */
  readonly certificate: PeerCertificate | undefined;
  /** True if the handshake has accepted the certificate, and the certificate's CA has not been removed since. */
  isTrusted: boolean;
  /** True if the client sends a token. A token takes precedence, so the certificate then does not matter. */
  usesToken: boolean;
}

/** Returns the connection's certificate if it is trusted and has not expired, and otherwise undefined. */
export function peerCertificateIfValid(
  connection: ConnectionAuthState,
  env: Pick<Env, "wallClockMs">,
): PeerCertificate | undefined {
  const { certificate } = connection;
  return certificate !== undefined && connection.isTrusted && !hasCertificateExpired(certificate, env)
    ? certificate
    : undefined;
}

/** Tracks the open connections of one server. `Key` is the object that identifies a connection, such as its socket. */
export class TlsConnections<Key extends { once(event: "close", listener: () => void): unknown }> {
  readonly #env: Pick<Env, "wallClockMs">;
  readonly #open = new Map<Key, ConnectionAuthState & { readonly intermediates: readonly X509Certificate[] }>();
  /**
   * Intermediate CAs by fingerprint, least recently presented first. They are kept because a resumed TLS session has
   * only the client's own certificate, and `distrust` needs the whole chain.
   */
  readonly #intermediates = new Map<string, X509Certificate>();

  constructor(env: Pick<Env, "wallClockMs">) {
    this.#env = env;
  }

  /** Tracks a connection whose handshake is complete, until it closes. */
  add(key: Key, socket: Pick<TLSSocket, "authorized" | "getPeerCertificate">): void {
    const presented = socket.getPeerCertificate(true);
    // `authorized` alone is not enough: Node sets it even for a resumed session without a certificate, and returns an
    // empty object as the certificate.
    const certificate = presented?.raw === undefined ? undefined : presented;
    const isVerified = certificate !== undefined && socket.authorized;
    const intermediates = isVerified ? intermediatesOf(certificate) : [];
    for (const intermediate of intermediates) this.#remember(intermediate);
    this.#open.set(key, { certificate, intermediates, isTrusted: isVerified, usesToken: false });
    key.once("close", () => this.#open.delete(key));
  }

  /** Returns the state of a connection, or undefined if it has closed. */
  of(key: Key): ConnectionAuthState | undefined {
    return this.#open.get(key);
  }

  /**
   * Stops trusting each certificate whose chain does not lead to a CA in `material`. Returns the connections that
   * relied on those certificates.
   */
  distrust(material: TlsMaterial): Key[] {
    const lost: Key[] = [];
    const known = [...this.#intermediates.values()];
    for (const [key, connection] of this.#open) {
      const { certificate, intermediates } = connection;
      if (certificate === undefined || !connection.isTrusted) continue;
      connection.isTrusted = isCertificateTrusted(certificate, [...intermediates, ...known], material);
      if (!connection.isTrusted && !connection.usesToken) lost.push(key);
    }
    return lost;
  }

  /**
   * True if the client relies on a certificate that is refused, or soon will be. The client may have a renewed
   * certificate by now, but can present it only in the handshake of a new connection.
   */
  needsHandshake(key: Key): boolean {
    const connection = this.#open.get(key);
    if (connection?.certificate === undefined || connection.usesToken) return false;
    return !connection.isTrusted || hasCertificateExpired(connection.certificate, this.#env, -RENEW_AHEAD_MS);
  }

  keys(): Key[] {
    return [...this.#open.keys()];
  }

  #remember(intermediate: X509Certificate): void {
    this.#intermediates.delete(intermediate.fingerprint256);
    this.#intermediates.set(intermediate.fingerprint256, intermediate);
    const [oldest = ""] = this.#intermediates.keys();
    if (this.#intermediates.size > INTERMEDIATES_MAX) this.#intermediates.delete(oldest);
  }
}
