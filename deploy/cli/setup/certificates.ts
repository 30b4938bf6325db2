/**
 * `drumline certificates`: makes or renews the certificates of several machines, and of the clients that call them, in
 * one run. It checks all names first, and then runs deploy/certificates.sh for each certificate.
 */
import { execFile } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { isIP, SocketAddress } from "node:net";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { CALLER_ROLES, callerForCertificate, isCallerRole } from "../../../shared/access/tls/identity.js";
import { ADMIN_CERTIFICATE_NAME } from "../../../shared/config/tls-directory.js";
import { errorText, OpError, systemErrorCode } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { splitCommaList } from "../../../shared/input/host-port.js";
import { quoteForShell } from "../common/escape.js";
import type { Output } from "../common/output.js";

/** This file runs from dist, but the script exists only in the source folder, so the path leads out of dist. */
const SCRIPT = fileURLToPath(new URL("../../../../deploy/certificates.sh", import.meta.url));
const DEFAULT_CLIENTS: readonly CertificateSpec[] = [
  { kind: "client", name: ADMIN_CERTIFICATE_NAME, more: ["admin"], isDefault: true },
  { kind: "client", name: "client", more: ["data"], isDefault: true },
];
/** certificates.sh adds these names to the certificate of every machine. */
const LOCAL_NAMES = ["localhost", "127.0.0.1"];
const NAME = /^[A-Za-z0-9_][\w-]*(\.[\w-]+)*$/;
/** The maximum length that X.509 allows for the name in a certificate's subject. */
const NAME_CHARS_MAX = 64;
/**
 * Matches the names of the CA files, which lie beside the certificates' directories. No certificate may have such a
 * name.
 */
const FILE_OF_CA = /^(nats-)?ca\.(crt|key)/i;

interface CertificateSpec {
  readonly kind: "host" | "client";
  readonly name: string;
  /** Further names of a machine, or the role of a client. */
  readonly more: readonly string[];
  /**
   * True if `more` is only a default, because the command line gave no further names or role. A renewal then keeps the
   * names or role of the existing certificate.
   */
  readonly isDefault: boolean;
}

/** Properties that are read from the certificate that is being renewed. */
type Existing = Pick<CertificateSpec, "kind" | "more">;

/**
 * The error for a certificate that was not made. It overrides the standard message and hint of
 * DL_ERR_INVALID_OPERATION, because those are about replicas.
 */
class NotMade extends OpError {
  constructor(what: string) {
    super("DL_ERR_INVALID_OPERATION");
    this.message = what;
  }

  override get hint(): string {
    return "correct that, and run the same command again";
  }
}

/** Makes or renews the certificates. Rejects with DL_ERR_INVALID_ARGUMENT or DL_ERR_INVALID_OPERATION. */
export async function runCertificates(
  output: Output,
  directory: string,
  machines: readonly string[],
  { client }: { readonly client?: readonly string[] | undefined },
): Promise<void> {
  if (machines.length === 0 && client === undefined) {
    throw invalidArgument("the machines are missing: drumline certificates DIRECTORY a b c");
  }
  const specs = [...machines.flatMap(machinesOf), ...(client?.map(clientOf) ?? DEFAULT_CLIENTS)];
  checkNames(specs);
  for (const spec of specs) checkKindIsKept(directory, spec);
  await prepare(directory);
  for (const spec of specs) {
    const { kind, name } = spec;
    const before = existingOf(directory, name);
    const more = spec.isDefault && before !== undefined ? before.more : spec.more;
    await promisify(execFile)("sh", [SCRIPT, kind, name, ...more], { cwd: directory }).catch((error: unknown) => {
      const why = String(Object(error).stderr ?? "").trim() || errorText(error);
      throw new NotMade(`the certificate of ${name} was not made: ${why}`);
    });
    const path = join(directory, name);
    const about = kind === "host" ? { names: [name, ...more] } : { role: more[0] };
    output.result(
      { kind, name, path, ...about },
      `${path}: ${kind === "host" ? `machine ${[name, ...more].join(", ")}` : `caller with role ${more[0]}`}`,
    );
  }
  output.note("The certificates expire in 365 days; the same command renews them.");
  output.note(
    `Give each machine its own directory, and --tls-dir ${quoteForShell(directory)}. Keep ca.key off the machines.`,
  );
}

/** Parses a machine argument: "a", "a,b,c", or one machine with further names: "a=a.example,10.0.0.1". */
function machinesOf(word: string): CertificateSpec[] {
  const at = word.indexOf("=");
  const names = at < 0 ? splitCommaList(word) : [word.slice(0, at)];
  const more = at < 0 ? [] : splitCommaList(word.slice(at + 1));
  for (const name of names.length === 0 ? [word] : [...names, ...more]) {
    if (isMachineName(name)) continue;
    throw invalidArgument(
      `machine is ${JSON.stringify(name)}, expected a name in ASCII or an IP address, without a port`,
    );
  }
  return names.map((name) => ({ kind: "host", name, more, isDefault: at < 0 }));
}

function isMachineName(name: string): boolean {
  const isName = NAME.test(name) && !/^[\d.]+$/.test(name);
  return isName || (isIP(name) !== 0 && !name.includes("%"));
}

function clientOf(word: string): CertificateSpec {
  const [name = "", role = "data", ...rest] = word.split("=");
  if (!NAME.test(name) || !isCallerRole(role) || rest.length > 0) {
    throw invalidArgument(
      `client is ${JSON.stringify(word)}, expected NAME or NAME=ROLE, with one of the roles ${CALLER_ROLES.join(", ")}`,
    );
  }
  return { kind: "client", name, more: [role], isDefault: word === name };
}

/**
 * Refuses a renewal that turns a client's certificate into a machine's, or the reverse. A forgotten `--client` would
 * otherwise give a client the rights of a machine.
 */
function checkKindIsKept(directory: string, { kind, name }: CertificateSpec): void {
  const before = existingOf(directory, name);
  if (before === undefined || before.kind === kind) return;
  const what =
    before.kind === "client" ? `a caller: renew it with --client ${name}` : "a machine: renew it without --client";
  throw invalidArgument(`${name} is ${what}, or first remove ${join(directory, name)}`);
}

function existingOf(directory: string, name: string): Existing | undefined {
  let certificate: X509Certificate;
  try {
    certificate = new X509Certificate(readFileSync(join(directory, name, "tls.crt")));
  } catch {
    // There is no certificate yet, or it is damaged, so a renewal has no names or role to keep. This needs no warning,
    // because the command prints the names or role of each new certificate.
    return undefined;
  }
  const caller = callerForCertificate(certificate.toLegacyObject());
  if (caller === undefined) return undefined;
  if (!caller.isHost) return { kind: "client", more: [caller.role] };
  const plain = (one: string): string =>
    isIP(one) === 6 ? new SocketAddress({ address: one, family: "ipv6" }).address : one;
  const names = (certificate.subjectAltName ?? "")
    .split(", ")
    .map((entry) => plain(entry.replace(/^(DNS|IP Address):/, "")));
  const more = names.filter((one) => isMachineName(one) && ![plain(name), ...LOCAL_NAMES].includes(one));
  return { kind: "host", more };
}

function checkNames(specs: readonly CertificateSpec[]): void {
  const seen = new Set<string>();
  for (const { name } of specs) {
    if (name.length > NAME_CHARS_MAX) {
      throw invalidArgument(
        `${name} is longer than ${NAME_CHARS_MAX} characters: give it as a further name, as in short=${name}`,
      );
    }
    if (seen.has(name.toLowerCase()) || FILE_OF_CA.test(name))
      throw invalidArgument(`two certificates or files would have the name ${name}`);
    seen.add(name.toLowerCase());
  }
}

async function prepare(directory: string): Promise<void> {
  await promisify(execFile)("openssl", ["version"]).catch((error: unknown) => {
    const why = systemErrorCode(error) === "ENOENT" ? "it is not on the PATH" : errorText(error);
    throw new NotMade(`certificates are made by openssl, but ${why}: install it`);
  });
  // Without the key, the script would make a new CA, whose certificates no running process trusts.
  if (existsSync(join(directory, "ca.crt")) && !existsSync(join(directory, "ca.key"))) {
    const what = `${directory} has a CA without its ca.key: run this where that is, or give a new directory for a new CA`;
    throw new NotMade(what);
  }
  try {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
  } catch (error) {
    throw invalidArgument(`cannot make the directory ${JSON.stringify(directory)}: ${errorText(error)}`);
  }
}
