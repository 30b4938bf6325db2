/**
 * Signs messages with the private key of this process, and verifies the signatures of other processes. As in a TLS
 * connection between hosts, the certificate must be a host certificate, currently valid, and issued by a CA in
 * `caFile`. Its host names are not checked, because a message has no address to compare them with.
 */
import { createPrivateKey, type KeyObject, sign, verify, X509Certificate } from "node:crypto";
import { errorText } from "../../errors.js";
import type { Certificates } from "./certificates.js";
import { HOST_EXTENDED_KEY_USAGE_OIDS, isHostCertificate } from "./identity.js";
import { findCertificateChain, parsePemCertificates, type TlsMaterial } from "./material.js";
import type { FileWatchEnv } from "./watched-files.js";

/** The signature of a message, with the certificates that are needed to verify it. */
export interface Signature {
  /** The signer's certificate, followed by any intermediate certificates, in DER encoding. */
  readonly certificates: readonly Uint8Array[];
  readonly signature: Uint8Array;
}

/** A certificate with a verified chain and extended key usage. Its validity period is checked at each use. */
interface TrustedCertificate {
  readonly name: string;
  readonly key: KeyObject;
  readonly fromMs: number;
  readonly untilMs: number;
}

interface Own {
  readonly key: KeyObject;
  readonly certificates: readonly Uint8Array[];
  readonly authorities: readonly X509Certificate[];
}

/**
 * The maximum number of verified certificates in the cache. The limit allows one certificate for each process of the
 * largest deployment.
 */
const TRUSTED_MAX = 16_384;
/** DER tag of the version field, which certificates of version 1 do not have. */
const VERSION_TAG = 0xa0;

/** Signs messages with the private key of this process, and verifies the signatures of hosts and masters. */
export class MessageSigner {
  readonly #certificates: Certificates;
  readonly #env: FileWatchEnv;
  readonly #trusted = new Map<string, TrustedCertificate>();
  #own: Own;
  #unfollow: (() => void) | undefined;

  /** `certificates` must include a certificate and key of this process. */
  constructor(certificates: Certificates, env: FileWatchEnv) {
    this.#certificates = certificates;
    this.#env = env;
    this.#own = ownOf(certificates.current);
    if (!isRsa(this.#own.key)) return;
    const what = "control messages are signed with an RSA key, which takes 20 times as long as one of type P-256";
    env.logger.warn({}, `${what}: see docs/operate/security.md`);
  }

  /** Starts watching the certificate files, so that renewed certificates are used. `unfollow` stops that. */
  follow(): void {
    this.#unfollow ??= this.#certificates.follow((material) => {
      this.#own = ownOf(material);
      // Verify all certificates again, because a CA may have been removed.
      this.#trusted.clear();
    });
  }

  unfollow(): void {
    this.#unfollow?.();
    this.#unfollow = undefined;
  }

  sign(text: Uint8Array): Signature {
    const { key, certificates } = this.#own;
    return { certificates, signature: sign(digestOf(key), text, key) };
  }

  /** Returns "" if a host or master of the deployment signed the text, otherwise a readable reason. */
  whyUnverified(text: Uint8Array, { certificates, signature }: Signature): string {
    const bytes = Buffer.concat(certificates).toString("latin1");
    const nowMs = this.#env.wallClockMs();
    const known = this.#trusted.get(bytes);
    // Verify the chain again if the cached one is not valid now, because an expired CA certificate in it may have been
    // renewed.
    const isCurrent = known !== undefined && known.fromMs <= nowMs && nowMs <= known.untilMs;
    const trusted = isCurrent ? known : checkChain(certificates, this.#own.authorities, nowMs);
    if (typeof trusted === "string") return trusted;
    if (!isCurrent) this.#remember(bytes, trusted);
    const { name, key, fromMs, untilMs } = trusted;
    if (nowMs > untilMs) return `the certificate of ${name} has expired`;
    if (nowMs < fromMs) return `the certificate of ${name} is not valid yet`;
    return isSigned(text, key, signature) ? "" : `${name} signed another message, or this one was changed or repeated`;
  }

  #remember(bytes: string, trusted: TrustedCertificate): void {
    this.#trusted.set(bytes, trusted);
    if (this.#trusted.size <= TRUSTED_MAX) return;
    for (const oldest of this.#trusted.keys()) {
      this.#trusted.delete(oldest);
      return;
    }
  }
}

function ownOf({ pem: { ca, cert = Buffer.of(), key = Buffer.of() } }: TlsMaterial): Own {
  const certificates = parsePemCertificates("certFile", "", cert).map(({ raw }) => raw);
  return { key: createPrivateKey(key), certificates, authorities: parsePemCertificates("caFile", "", ca) };
}

/** Verifies that the certificates form a trusted chain for a host. If they do not, returns the reason as a string. */
function checkChain(
  certificates: readonly Uint8Array[],
  authorities: readonly X509Certificate[],
  nowMs: number,
): TrustedCertificate | string {
  let parsed: X509Certificate[];
  try {
    parsed = certificates.map((der) => new X509Certificate(der));
  } catch (error) {
    return `its certificate cannot be read (${errorText(error)})`;
  }
  const [own, ...between] = parsed;
  if (own === undefined) return "it has no certificate";
  const name = nameOf(own);
  const chain = findCertificateChain(own, validFirst(between, nowMs), validFirst(authorities, nowMs));
  // Every issuer must be a CA. Otherwise a client could issue a host certificate with its own key.
  const mayIssue = (issuer: X509Certificate): boolean =>
    issuer.ca || (authorities.includes(issuer) && isVersion1(issuer));
  if (
    !chain?.slice(1).every((issuer) => mayIssue(issuer) && isForHosts(issuer.keyUsage ?? HOST_EXTENDED_KEY_USAGE_OIDS))
  ) {
    return `the certificate of ${name} is not issued by a CA of tlsCa`;
  }
  if (!isHostCertificate(own.toLegacyObject())) return `the certificate of ${name} is a client's, not a host's`;
  return {
    name,
    key: own.publicKey,
    fromMs: Math.max(...chain.map(({ validFrom }) => Date.parse(validFrom))),
    untilMs: Math.min(...chain.map(({ validTo }) => Date.parse(validTo))),
  };
}

/**
 * Returns a certificate's name, for use in error messages. Node gives no `subject` for a certificate whose names are
 * only in subjectAltName. cert-manager issues such certificates.
 */
function nameOf({ subject, subjectAltName }: Partial<X509Certificate>): string {
  if (!subject) return subjectAltName ?? "a holder without a name";
  return /^CN=(.+)$/m.exec(subject)?.[1] ?? subject.replaceAll("\n", ", ");
}

/**
 * Sorts the currently valid certificates first. A CA that was renewed with the same key has several certificates, and
 * as in OpenSSL, a currently valid one is preferred.
 */
function validFirst(certificates: readonly X509Certificate[], nowMs: number): X509Certificate[] {
  const isValid = (one: X509Certificate): boolean =>
    Date.parse(one.validFrom) <= nowMs && nowMs <= Date.parse(one.validTo);
  return certificates.toSorted((a, b) => Number(isValid(b)) - Number(isValid(a)));
}

/**
 * True if the extended key usage allows both server and client authentication. `purposes` is Node's
 * `X509Certificate.keyUsage`, which despite its name contains the extended key usage.
 */
function isForHosts(purposes: readonly string[]): boolean {
  return HOST_EXTENDED_KEY_USAGE_OIDS.every((purpose) => purposes.includes(purpose));
}

/**
 * True for a self-signed X.509 version 1 certificate. Version 1 has no field that marks a CA, but some tools create CA
 * certificates of that version. OpenSSL accepts such certificates as roots too.
 */
function isVersion1({ raw, subject, issuer }: X509Certificate): boolean {
  const contentOf = (at: number): number => at + 2 + ((raw[at + 1] ?? 0) > 127 ? (raw[at + 1] ?? 0) & 127 : 0);
  return subject === issuer && raw[contentOf(contentOf(0))] !== VERSION_TAG;
}

function isSigned(text: Uint8Array, key: KeyObject, signature: Uint8Array): boolean {
  try {
    return verify(digestOf(key), text, key, signature);
  } catch {
    // The signature does not fit this type of key.
    return false;
  }
}

function isRsa({ asymmetricKeyType: type }: KeyObject): boolean {
  return type === "rsa" || type === "rsa-pss";
}

/** Returns the hash algorithm to sign with. It is null for Ed25519 and Ed448, whose algorithms include the hashing. */
function digestOf({ asymmetricKeyType: type, asymmetricKeyDetails: details }: KeyObject): string | null {
  return type === "ed25519" || type === "ed448" ? null : (details?.hashAlgorithm ?? "sha256");
}
