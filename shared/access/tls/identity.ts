/**
 * Derives the caller's role from a certificate. The certificate of a host or master is valid both as a server and as a
 * client certificate (extendedKeyUsage serverAuth and clientAuth). All other callers have client certificates. The
 * subject of a certificate may name a role in its organizational unit (OU) field.
 *
 * Invariant: neither a client certificate nor a certificate with a role below admin allows its owner to act as a host
 * or master. Many CAs issue both usages by default, so the role wins over the usages.
 */
import type { PeerCertificate } from "node:tls";
import { closestSpelling } from "../../input/nearest.js";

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
export function isHostCertificate(certificate: Shown): boolean {
  const purposes = certificate.ext_key_usage ?? [];
  const hasUsages = HOST_EXTENDED_KEY_USAGE_OIDS.every((purpose) => purposes.includes(purpose));
  return hasUsages && limitingUnitOf(certificate) === undefined;
}

/**
 * Returns the organizational unit that gives a certificate a role below admin, if there is one. A misspelled role
 * counts too, so that a typo does not grant full access. Other units, such as drumline-hosts, name no role.
 */
export function limitingUnitOf(certificate: Pick<Shown, "subject">): string | undefined {
  return unitsOf(certificate).find((unit) => {
    if (!unit.toLowerCase().startsWith(UNIT_PREFIX)) return false;
    const word = unit.slice(UNIT_PREFIX.length).toLowerCase();
    const meant = closestSpelling(word, CALLER_ROLES);
    // The role names are short, so the first letter must match: "dev" is as close to "web" as "wbe" is.
    return meant !== undefined && meant !== "admin" && meant[0] === word[0];
  });
}

function unitsOf({ subject }: Partial<Pick<Shown, "subject">>): string[] {
  return [subject?.OU ?? []].flat();
}

/**
 * Returns the identity of a certificate, whose chain must already be verified. Returns undefined if the certificate
 * names several roles, or if an organizational unit starts with `UNIT_PREFIX` but names no valid role.
 */
export function callerForCertificate(certificate: Shown): CallerIdentity | undefined {
  const name = [certificate.subject.CN].flat()[0] ?? "";
  if (isHostCertificate(certificate)) return { name, role: "admin", isHost: true };
  const named = unitsOf(certificate)
    .filter((unit) => unit.startsWith(UNIT_PREFIX) || unit === limitingUnitOf(certificate))
    .map((unit) => unit.slice(UNIT_PREFIX.length));
  if (named.length === 0) return { name, role: ROLE_OF_CLIENTS, isHost: false };
  const [role, ...more] = named;
  // Refuse a certificate with two roles or an unknown role, because its intention is unclear.
  return role !== undefined && more.length === 0 && isCallerRole(role) ? { name, role, isHost: false } : undefined;
}
