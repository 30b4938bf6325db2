/** Exports of this folder: certificates and tokens of a process, and the identities of callers. */
export { type Certificates, openCertificates } from "./certificates.js";
export { hasExpired } from "./connection-expiry.js";
export { ExpiryWatch } from "./expiry.js";
export { type Caller, callerOf, covers, isHostCertificate, isRole, ROLES, type Role } from "./identity.js";
export {
  type CertificateFiles,
  type ClientCertificateFiles,
  intermediatesOf,
  isTrusted,
  type Material,
  type MutualTls,
  trustsLess,
} from "./material.js";
export { MessageKeys, type Signature } from "./message-keys.js";
export { TlsPeers } from "./peers.js";
export { callerWith, openTokens, type Tokens } from "./tokens.js";
