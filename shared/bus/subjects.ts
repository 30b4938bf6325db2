/**
 * Names of all subjects, and their validation. Every subject except those for discovery contains the deployment id, so
 * that deployments can share a broker. Each bus validates subjects, because the broker would interpret a space or line
 * break as part of another command.
 */
import { OpError } from "../errors.js";
import { isSafeUint } from "../types/ids.js";

const TOKEN = /^[A-Za-z0-9_-]{1,128}$/;
const SUBJECT_TOKEN = /^[\x21-\x29\x2b-\x2d\x2f-\x3d\x3f-\x7e]+$/;
const SUBJECT_CHARS_MAX = 512;

/**
 * A host that does not know its deployment id asks for the id on this subject. Only this subject and the subjects for
 * its answers (`discoverDeploymentReplySubject`) contain no deployment id.
 */
export const DISCOVER_DEPLOYMENT_SUBJECT = "drumline.discover";

/** The NATS subject on which hosts send their full reports to the masters. */
export function fullReportSubject(deploymentId: number): string {
  return `${prefix(deploymentId)}.report`;
}

/**
 * The NATS subject on which hosts send deltas to the masters. A delta has only the changes since the host's last
 * report.
 */
export function deltaReportSubject(deploymentId: number): string {
  return `${prefix(deploymentId)}.delta`;
}

/** The NATS subject on which hosts report the results of the masters' requests back to the masters. */
export function hostRequestResultSubject(deploymentId: number): string {
  return `${prefix(deploymentId)}.result`;
}

/** The NATS subject on which the masters send requests to one host. */
export function hostRequestSubject(deploymentId: number, hostId: string): string {
  return `${prefix(deploymentId)}.host.${token("host id", hostId)}`;
}

/**
 * The NATS subject of the roll call: a master that has been elected, or has initialised a new deployment, asks all hosts
 * to report immediately. The subject looks like a `hostRequestSubject` for a host named `_all`, so that the NATS permissions
 * which let hosts subscribe to their requests cover it too.
 */
export function rollCallSubject(deploymentId: number): string {
  return `${prefix(deploymentId)}.host._all`;
}

/**
 * The subject for the answers to one discovery, which `nonce` identifies. A discovery may send its request on
 * DISCOVER_DEPLOYMENT_SUBJECT several times.
 */
export function discoverDeploymentReplySubject(nonce: string): string {
  return `${DISCOVER_DEPLOYMENT_SUBJECT}.${token("nonce", nonce)}`;
}

/**
 * The NATS subject on which the masters publish snapshots and changes of the registry, their list of all hosts and
 * shards.
 */
export function registrySubject(deploymentId: number): string {
  return `${prefix(deploymentId)}.registry`;
}

/** The NATS subject on which anyone can ask the masters for a page of the registry, their list of hosts and shards. */
export function registryGetSubject(deploymentId: number): string {
  return `${prefix(deploymentId)}.registry.get`;
}

/**
 * The NATS subject on which a master sends messages to itself, to test its connection to the broker in both directions.
 */
export function masterSelfProbeSubject(deploymentId: number, masterId: string | number): string {
  return `${prefix(deploymentId)}.probe.${token("master id", String(masterId))}`;
}

/** Matches the probe subjects of all masters. */
export function masterSelfProbeSubjectPattern(deploymentId: number): string {
  return `${prefix(deploymentId)}.probe.*`;
}

function prefix(deploymentId: number): string {
  if (!isSafeUint(deploymentId) || deploymentId < 1) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `deployment id ${deploymentId}, expected an integer from 1`);
  }
  return `drumline.${deploymentId}`;
}

function token(what: string, value: string): string {
  if (!TOKEN.test(value)) {
    throw new OpError(
      "DL_ERR_INVALID_ARGUMENT",
      `${what} ${JSON.stringify(value)}, expected 1 to 128 letters, digits, - or _`,
    );
  }
  return value;
}

/** True if `text` can be published to: printable ASCII tokens separated by dots, without wildcards. */
export function isSubject(text: string): boolean {
  return text.length <= SUBJECT_CHARS_MAX && text.split(".").every((part) => SUBJECT_TOKEN.test(part));
}

/** True if `text` can be subscribed to. `*` is allowed as token, and `>` as last token. */
export function isSubjectPattern(text: string): boolean {
  if (text.length > SUBJECT_CHARS_MAX) return false;
  const parts = text.split(".");
  return parts.every(
    (part, at) => SUBJECT_TOKEN.test(part) || part === "*" || (part === ">" && at === parts.length - 1),
  );
}

export function checkSubject(subject: string): void {
  if (isSubject(subject)) return;
  throw new OpError("DL_ERR_INVALID_ARGUMENT", `subject ${JSON.stringify(subject)}, expected tokens between dots`);
}

export function checkSubjectPattern(pattern: string): void {
  if (isSubjectPattern(pattern)) return;
  throw new OpError(
    "DL_ERR_INVALID_ARGUMENT",
    `subscription ${JSON.stringify(pattern)}, expected tokens, * or a final > between dots`,
  );
}

/** True if the subject matches the pattern. `*` matches one token, and a final `>` matches one or more tokens. */
export function subjectMatches(pattern: string, subject: string): boolean {
  if (!pattern.includes("*") && !pattern.endsWith(">")) return pattern === subject;
  const want = pattern.split(".");
  const have = subject.split(".");
  for (let at = 0; at < want.length; at++) {
    if (want[at] === ">" && at === want.length - 1) return have.length > at;
    if (at >= have.length) return false;
    if (want[at] !== "*" && want[at] !== have[at]) return false;
  }
  return want.length === have.length;
}
