/**
 * Validates the three files of a certificate: they are readable, the key belongs to the certificate, and the
 * certificate is signed by the CA, currently valid, and suitable for its use. Errors name the file and what is
 * expected.
 */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { checkServerIdentity, createSecureContext, type DetailedPeerCertificate, type SecureContext } from "node:tls";
import { errorText, OpError } from "../../errors.js";
import { HOST_EXTENDED_KEY_USAGE_OIDS, limitingUnitOf } from "./identity.js";
import { throwInvalidConfigFile, type WatchedFileContents } from "./watched-files.js";

/** PEM files of a host or master. */
export interface CertificateFiles {
  /** One or more CAs that have signed the certificates of all other hosts, masters and clients. */
  readonly caFile: string;
  /** Certificate of this process, followed by intermediate certificates if there are any. */
  readonly certFile: string;
  /** Private key of the certificate, without a passphrase. */
  readonly keyFile: string;
}

/** Mutual TLS of a host or master: all connections are encrypted, and both sides present certificates. */
export interface MutualTls extends CertificateFiles {
  /**
   * Requires the certificate of the other side to contain the name or address that this host connects to. Default true.
   */
  readonly checkHostName?: boolean;
}

/** The PEM files of a client. A client that uses a token needs no certificate. */
export type ClientCertificateFiles = Pick<CertificateFiles, "caFile"> & Partial<CertificateFiles>;

type Pem = WatchedFileContents<keyof ClientCertificateFiles>;

/** File contents in the form that node:tls expects. */
export interface PemOptions {
  readonly ca: Buffer;
  readonly cert?: Buffer;
  readonly key?: Buffer;
  readonly minVersion: "TLSv1.2";
}

/** The validated contents of the certificate files, ready to be used for connections. */
export interface TlsMaterial {
  readonly pem: PemOptions;
  readonly context: SecureContext;
  /** Expiry of the certificate, in milliseconds since 1970; infinite without a certificate. */
  readonly expiresAtMs: number;
  /** The earliest expiry of the CAs on which the certificate depends; infinite without a certificate. */
  readonly caExpiresAtMs: number;
}

/**
 * How a certificate is used: a `host` certificate is presented to both servers and clients, and a `client` certificate
 * only to servers.
 */
export type CertificateUse = "host" | "client";

/** What `loadTlsMaterial` needs to validate the contents of the certificate files. */
export interface TlsMaterialOptions {
  readonly files: ClientCertificateFiles;
  readonly use: CertificateUse;
  readonly wallClockMs: number;
}

/** The lowest accepted TLS version. Drumline's processes use TLS 1.3 with each other, but other clients may use 1.2. */
const TLS_MIN = "TLSv1.2" as const;
const CHAIN_MAX = 10;

/** Validates the contents of the certificate files, and prepares them for TLS. Throws DL_ERR_INVALID_CONFIG. */
export function loadTlsMaterial(contents: Pem, options: TlsMaterialOptions): TlsMaterial {
  const [ca, cert, key] = [contents.caFile?.bytes, contents.certFile?.bytes, contents.keyFile?.bytes];
  const { caFile, certFile = "" } = options.files;
  if (ca === undefined) return throwInvalidConfigFile("caFile", caFile, "is not there", "PEM certificates");
  const authorities = parsePemCertificates("caFile", caFile, ca);
  if ((cert === undefined) !== (key === undefined)) {
    throw new OpError("DL_ERR_INVALID_CONFIG", "certFile and keyFile must be used together: give both or none");
  }
  const own =
    cert === undefined || key === undefined
      ? undefined
      : { chain: parsePemCertificates("certFile", certFile, cert), key };
  const validTo = own === undefined ? undefined : checkOwn(own, authorities, options).validTo;
  // Serialize the parsed certificates instead of passing on the file. If the line break between two certificates is
  // missing, OpenSSL silently stops after the first certificate, although the validation above has read both.
  const checked = own === undefined ? {} : { cert: pemOf(own.chain), key: own.key };
  const pem: PemOptions = { ca: pemOf(authorities), minVersion: TLS_MIN, ...checked };
  try {
    const expiresAtMs = validTo === undefined ? Number.POSITIVE_INFINITY : Date.parse(validTo);
    const caExpiresAtMs = own === undefined ? Number.POSITIVE_INFINITY : issuersExpiry(own.chain, authorities);
    return { pem, context: createSecureContext(pem), expiresAtMs, caExpiresAtMs };
  } catch (error) {
    return throwInvalidConfigFile(
      "certFile",
      certFile,
      `cannot be used (${errorText(error)})`,
      "a certificate and a key for TLS",
    );
  }
}

/**
 * Follows the issuers from `chain[0]` up to the root CA, and returns the earliest expiry among those issuers. Other CAs
 * in the CA file, such as the old CA during a rotation, do not count. If a CA has several certificates because it was
 * reissued with the same key, the certificate that expires last counts.
 */
function issuersExpiry(chain: readonly X509Certificate[], authorities: readonly X509Certificate[]): number {
  const endOf = ({ validTo }: X509Certificate): number => Math.max(0, Date.parse(validTo));
  const candidates = [...authorities, ...chain.slice(1)].sort((a, b) => endOf(b) - endOf(a));
  const issuers: X509Certificate[] = [];
  for (let one = chain[0]; one !== undefined && issuers.length < CHAIN_MAX;) {
    const current: X509Certificate = one;
    one = candidates.find((candidate) => isIssuedBy(current, candidate));
    if (one === undefined || issuers.includes(one)) break;
    issuers.push(one);
  }
  // A certificate that is itself in the CA file needs no issuer.
  return Math.min(...(issuers.length > 0 ? issuers : chain.slice(0, 1)).map(endOf));
}

/**
 * Returns `current` without the CAs that the text `ca` no longer has, so that a revocation takes effect even if the
 * changed files are refused. Returns `current` itself if its own certificate would lose its CA, or if `ca` is unusable.
 */
export function withoutRemovedCas(
  current: TlsMaterial,
  ca: Buffer | undefined,
  options: TlsMaterialOptions,
): TlsMaterial {
  const fileOf = (bytes: Buffer | undefined) => bytes && { bytes, mode: 0 };
  try {
    const listed = parsePemCertificates("caFile", "", ca ?? Buffer.of());
    const before = parsePemCertificates("caFile", "", current.pem.ca);
    // Compare keys, because a CA that was renewed has another certificate, but is not removed.
    const kept = before.filter((old) => listed.some(({ publicKey }) => publicKey.equals(old.publicKey)));
    if (kept.length === before.length) return current;
    const { cert, key } = current.pem;
    return loadTlsMaterial({ caFile: fileOf(pemOf(kept)), certFile: fileOf(cert), keyFile: fileOf(key) }, options);
  } catch {
    return current;
  }
}

/** True if `after` no longer trusts some CA that `before` trusted. */
export function hasRemovedCa(after: Pick<TlsMaterial, "pem">, before: Pick<TlsMaterial, "pem">): boolean {
  const fingerprints = ({ pem }: Pick<TlsMaterial, "pem">): readonly string[] =>
    parsePemCertificates("caFile", "", pem.ca).map(({ fingerprint256 }) => fingerprint256);
  const kept = new Set(fingerprints(after));
  return fingerprints(before).some((fingerprint) => !kept.has(fingerprint));
}

/**
 * Returns the intermediate CAs of a peer's certificate. The certificate must come from `getPeerCertificate(true)`. The
 * root is not included.
 */
export function intermediatesOf(certificate: DetailedPeerCertificate): X509Certificate[] {
  const issuers: X509Certificate[] = [];
  let one: DetailedPeerCertificate | undefined = certificate.issuerCertificate;
  // A root is its own issuer.
  for (
    ;
    one !== undefined && one !== one.issuerCertificate && issuers.length < CHAIN_MAX;
    one = one.issuerCertificate
  ) {
    issuers.push(new X509Certificate(one.raw));
  }
  return issuers.filter(({ ca }) => ca);
}

/**
 * True if the certificate still chains to one of the current CAs, through `intermediates`. This function only follows
 * the issuers' signatures, so use it only for a certificate that a TLS handshake has already verified.
 */
export function isCertificateTrusted(
  { raw }: { readonly raw: Buffer },
  intermediates: readonly X509Certificate[],
  { pem }: Pick<TlsMaterial, "pem">,
): boolean {
  const authorities = parsePemCertificates("caFile", "", pem.ca);
  // Follow every path of issuers. An intermediate CA may have two certificates, one signed by the old root and one by
  // the new root, and one of those roots may no longer be trusted.
  const reached = [new X509Certificate(raw)];
  for (const one of reached) {
    if (isSignedBy(one, [], authorities)) return true;
    reached.push(...intermediates.filter((issuer) => !reached.includes(issuer) && isIssuedBy(one, issuer)));
  }
  return false;
}

/**
 * Returns warnings about certificate files that are valid, but would make peers or this process refuse connections.
 * `name` is the name or address by which peers reach this process.
 */
export function certificateWarnings({ pem }: Pick<TlsMaterial, "pem">, name: string | undefined): string[] {
  const authorities = parsePemCertificates("caFile", "", pem.ca);
  const [own, ...between] = pem.cert === undefined ? [] : parsePemCertificates("certFile", "", pem.cert);
  if (own === undefined) return [];
  const doubts: string[] = [];
  const refusal = name === undefined ? undefined : checkServerIdentity(name, own.toLegacyObject());
  if (refusal !== undefined) {
    doubts.push(`peers refuse this process: its certificate is not for ${name}, by which they reach it`);
  }
  const last = findCertificateChain(own, between, authorities)?.at(-1);
  if (last !== undefined && !endsInRoot(last, authorities)) {
    doubts.push("this process refuses its peers: the CA file holds an intermediate CA without its root; add the root");
  }
  return doubts;
}

/**
 * True if the CA file has the chain from `last` up to a self-signed root. OpenSSL trusts an intermediate CA only
 * together with its root.
 */
function endsInRoot(last: X509Certificate, authorities: readonly X509Certificate[]): boolean {
  const issuers = [last];
  for (const one of issuers) {
    if (isIssuedBy(one, one)) return true;
    issuers.push(...authorities.filter((ca) => !issuers.includes(ca) && isIssuedBy(one, ca)));
  }
  return false;
}

function isIssuedBy(one: X509Certificate, by: X509Certificate): boolean {
  return one.checkIssued(by) && one.verify(by.publicKey);
}

function checkOwn(
  { chain, key }: { readonly chain: readonly X509Certificate[]; readonly key: Buffer },
  authorities: readonly X509Certificate[],
  { files, use, wallClockMs }: TlsMaterialOptions,
): X509Certificate {
  const { caFile, certFile = "", keyFile = "" } = files;
  const [own, ...between] = chain;
  if (own === undefined)
    return throwInvalidConfigFile("certFile", certFile, "holds no certificate", "a PEM certificate");
  const privateKey = keyOf(keyFile, key);
  if (!own.checkPrivateKey(privateKey)) {
    if (between.some((one) => one.checkPrivateKey(privateKey))) {
      throwInvalidConfigFile(
        "certFile",
        certFile,
        `begins with another certificate than that of ${keyFile}`,
        "that one first, then its CA",
      );
    }
    throwInvalidConfigFile("keyFile", keyFile, `does not belong to ${certFile}`, "the private key of that certificate");
  }
  checkDates(certFile, own, wallClockMs);
  if (!isSignedBy(own, between, authorities)) {
    // Node has no `issuer` for a self-signed certificate with an empty subject.
    const issuer = (own.issuer ?? "").replaceAll("\n", ", ");
    throwInvalidConfigFile("certFile", certFile, `is not signed by a CA of ${caFile}`, `the CA "${issuer}" there`);
  }
  const purposes: readonly string[] = own.keyUsage ?? [];
  if (use === "host" && !HOST_EXTENDED_KEY_USAGE_OIDS.every((purpose) => purposes.includes(purpose))) {
    const expected = "extendedKeyUsage serverAuth and clientAuth: they distinguish hosts and masters from clients";
    throwInvalidConfigFile("certFile", certFile, "is not a host's certificate", expected);
  }
  const unit = use === "host" ? limitingUnitOf(own.toLegacyObject()) : undefined;
  if (unit !== undefined) {
    throwInvalidConfigFile(
      "certFile",
      certFile,
      `names a caller's role (OU=${unit})`,
      "a host's certificate without it",
    );
  }
  return own;
}

const PEM_CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;

/**
 * Parses all certificates in a PEM file. Throws DL_ERR_INVALID_CONFIG, with `name` (the option) and `path` in its
 * message.
 */
export function parsePemCertificates(name: string, path: string, pem: Buffer): X509Certificate[] {
  const texts = pem.toString("latin1").match(PEM_CERTIFICATE) ?? [];
  if (texts.length === 0) throwInvalidConfigFile(name, path, "holds no certificate", "PEM certificates");
  try {
    return texts.map((text) => new X509Certificate(text));
  } catch (error) {
    return throwInvalidConfigFile(name, path, `is damaged (${errorText(error)})`, "PEM certificates");
  }
}

function pemOf(certificates: readonly X509Certificate[]): Buffer {
  return Buffer.from(certificates.map(String).join(""));
}

function keyOf(path: string, pem: Buffer): KeyObject {
  try {
    return createPrivateKey(pem);
  } catch {
    // The parser's message might contain parts of the key, which must not appear in logs.
    return throwInvalidConfigFile(
      "keyFile",
      path,
      "holds no private key that can be read",
      "a PEM key without a passphrase",
    );
  }
}

function checkDates(path: string, { validFrom, validTo }: X509Certificate, wallClockMs: number): void {
  if (wallClockMs > Date.parse(validTo))
    throwInvalidConfigFile("certFile", path, `expired on ${validTo}`, "a renewed certificate");
  if (wallClockMs < Date.parse(validFrom)) {
    throwInvalidConfigFile(
      "certFile",
      path,
      `is not valid before ${validFrom}`,
      "a certificate that is valid now, and a correct clock",
    );
  }
}

/** True if the certificate chains to one of the `authorities`, through the intermediate certificates in `between`. */
function isSignedBy(
  own: X509Certificate,
  between: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
): boolean {
  return findCertificateChain(own, between, authorities) !== undefined;
}

/** The certificate and its issuers, up to one of the authorities. Undefined if the chain reaches none of them. */
export function findCertificateChain(
  own: X509Certificate,
  between: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
): readonly X509Certificate[] | undefined {
  const chain = [own];
  let one: X509Certificate | undefined = own;
  for (let i = 0; one !== undefined && i < CHAIN_MAX; i++) {
    const current: X509Certificate = one;
    if (authorities.some((ca) => ca.fingerprint256 === current.fingerprint256)) return chain;
    const authority = authorities.find((ca) => isIssuedBy(current, ca));
    if (authority !== undefined) return [...chain, authority];
    one = between.find((next) => next !== current && isIssuedBy(current, next));
    if (one !== undefined) chain.push(one);
  }
  return undefined;
}
