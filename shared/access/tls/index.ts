/** Exports of this folder: certificates and tokens of a process, and the identities of callers. */
export { type Certificates, openCertificates } from "./certificates.js";
export { hasCertificateExpired } from "./connection-expiry.js";
export { ExpiryWatch } from "./expiry-watch.js";
export {
  CALLER_ROLES,
  type CallerIdentity,
  callerForCertificate,
  isCallerRole,
  isHostCertificate,
  limitingUnitOf,
  type Role,
  roleIncludes,
} from "./identity.js";
export {
  type CertificateFiles,
  type ClientCertificateFiles,
  hasRemovedCa,
  intermediatesOf,
  isCertificateTrusted,
  type MutualTls,
  type TlsMaterial,
} from "./material.js";
export { MessageSigner, type Signature } from "./message-keys.js";
export { TlsPeers } from "./peers.js";
export { callerForToken, openTokenFile, type WatchedTokenFile } from "./tokens.js";
