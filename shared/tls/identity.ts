/**
 * Derives the caller's role from a certificate. The certificate of a host or master is valid both as a server and as a
 * client certificate (extendedKeyUsage serverAuth and clientAuth). All other callers have client certificates. The
 * subject of a client certificate may name a role in its organizational unit (OU) field.
 *
 * Invariant: a client certificate never allows its owner to act as a host or master.
 */
import type { PeerCertificate } from "node:tls";

/** Roles of callers. Each of the first four roles includes the permissions of the roles before it. */
export const CALLER_ROLES = ["read", "data", "operate", "admin", "web"] as const;
/**
 * What a caller may do:
 * - read: see the state of the system, but no data of shards.
 * - data: read and write shards.
 * - operate: make changes that can be undone.
 * - admin: everything.
 * - web: like data, and call objects in the name of any user.
 */
export type Role = (typeof CALLER_ROLES)[number];

/** The identity of a caller, from its certificate or token. */
export interface CallerIdentity {
  readonly name: string;
  readonly role: Role;
  /** True for a host or master of the deployment, which may forward calls on behalf of other callers. */
  readonly isHost: boolean;
}

/**
 * The extended key usages that mark the certificate of a host or master: the object identifiers of serverAuth and
 * clientAuth.
 */
export const HOST_EXTENDED_KEY_USAGE_OIDS = ["1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2"] as const;

/** Prefix of organizational units that name a role, as in drumline-read. */
const UNIT_PREFIX = "drumline-";

/** The role of a client certificate that does not name a role. */
const ROLE_OF_CLIENTS: Role = "data";

export function isCallerRole(text: string): text is Role {
  return CALLER_ROLES.some((role) => role === text);
}

/** True if `role` includes the permissions of the role `needed`. */
export function roleIncludes(role: Role, needed: Role): boolean {
  if (needed === "web") return role === "web" || role === "admin";
  return CALLER_ROLES.indexOf(role === "web" ? "data" : role) >= CALLER_ROLES.indexOf(needed);
}

type Shown = Pick<PeerCertificate, "subject" | "ext_key_usage">;

/** True for the certificate of a host or master. The certificate chain must already be verified. */
export function isHostCertificate({ ext_key_usage: purposes }: Pick<Shown, "ext_key_usage">): boolean {
  return HOST_EXTENDED_KEY_USAGE_OIDS.every((purpose) => purposes?.includes(purpose) === true);
}

/**
 * Returns the identity of a certificate, whose chain must already be verified. Returns undefined if the certificate
 * names several roles, or if an organizational unit starts with `UNIT_PREFIX` but names no valid role.
 */
export function callerForCertificate(certificate: Shown): CallerIdentity | undefined {
  const { CN, OU } = certificate.subject;
  const name = [CN].flat()[0] ?? "";
  if (isHostCertificate(certificate)) return { name, role: "admin", isHost: true };
  const named = [OU]
    .flat()
    .filter((unit) => unit?.startsWith(UNIT_PREFIX))
    .map((unit) => unit?.slice(UNIT_PREFIX.length) ?? "");
  if (named.length === 0) return { name, role: ROLE_OF_CLIENTS, isHost: false };
  const [role, ...more] = named;
  // Refuse a certificate with two roles or an unknown role, because its intention is unclear.
  return role !== undefined && more.length === 0 && isCallerRole(role) ? { name, role, isHost: false } : undefined;
}
