/**
 * Creates certificates for tests with the machine's openssl (any version of the last ten years, also LibreSSL), because
 * certificates in the repository would expire. The commands are those of deploy/certificates.sh.
 */
import { execFileSync } from "node:child_process";
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { CertificateFiles } from "../../shared/access/tls/index.js";

export interface IssueOptions {
  /** In the syntax of `openssl req -subj`. */
  readonly subject?: string;
  /** Subject alternative names. Default: 127.0.0.1 and localhost. */
  readonly names?: string;
  /** extendedKeyUsage; "" = none. */
  readonly usage?: string;
  /** Validity; a negative value creates an expired certificate. */
  readonly days?: number;
  /** From `issueCa`. Its certificate follows the new one in the file. */
  readonly issuer?: CertificateFiles;
}

const HOST = "serverAuth,clientAuth";
const NAMES = "IP:127.0.0.1,DNS:localhost";

/** A CA in its own temporary directory. */
export class TestCa {
  readonly dir = mkdtempSync(join(tmpdir(), "drumline-ca-"));
  readonly caFile = join(this.dir, "ca.crt");
  readonly #key = join(this.dir, "ca.key");
  readonly #subject: string;
  #serial = 0;

  constructor(name = "drumline test CA") {
    this.#subject = `/CN=${name}`;
    const config = join(this.dir, "ca.cnf");
    const lines = ["[req]", "distinguished_name=dn", "x509_extensions=v3", "[dn]", "[v3]"];
    lines.push("basicConstraints=critical,CA:TRUE", "keyUsage=critical,keyCertSign,cRLSign", "");
    writeFileSync(config, lines.join("\n"));
    const files = ["-key", this.#key, "-out", this.caFile, "-config", config];
    makeKey(this.#key);
    openssl("req", "-x509", "-days", "3650", "-subj", this.#subject, ...files);
  }

  /** Issues a certificate with its key; by default one for a host. */
  issue(name: string, options: IssueOptions = {}): CertificateFiles {
    const { subject = `/CN=${name}`, names = NAMES, usage = HOST, days = 30, issuer } = options;
    const [certFile, keyFile, request, extensions] = ["crt", "key", "csr", "ext"].map((e) => this.path(`${name}.${e}`));
    if (certFile === undefined || keyFile === undefined) throw new TypeError("no files");
    this.#serial += 1;
    const lines = [`subjectAltName=${names}`, ...(usage === "" ? [] : [`extendedKeyUsage=${usage}`]), ""];
    writeFileSync(extensions ?? "", lines.join("\n"));
    const config = join(this.dir, "ca.cnf");
    makeKey(keyFile);
    openssl("req", "-new", "-key", keyFile, "-subj", subject, "-out", request ?? "", "-config", config);
    const signer = issuer ?? { certFile: this.caFile, keyFile: this.#key };
    const signed = ["-CA", signer.certFile, "-CAkey", signer.keyFile, "-set_serial", String(this.#serial)];
    const out = ["-days", String(days), "-extfile", extensions ?? "", "-out", certFile];
    openssl("x509", "-req", "-in", request ?? "", ...signed, ...out);
    if (issuer !== undefined) writeFileSync(certFile, readFileSync(issuer.certFile), { flag: "a" });
    return { caFile: this.caFile, certFile, keyFile };
  }

  /** Issues an intermediate CA. */
  issueCa(name: string): CertificateFiles {
    const files = this.issue(name);
    const signed = ["-CA", this.caFile, "-CAkey", this.#key, "-set_serial", String(this.#serial)];
    const out = ["-days", "30", "-extfile", this.path("ca.cnf"), "-extensions", "v3", "-out", files.certFile];
    openssl("x509", "-req", "-in", this.path(`${name}.csr`), ...signed, ...out);
    return files;
  }

  /** Returns another certificate of this CA as PEM, with the same name and key. */
  renewed(days: number): Buffer {
    const file = this.path("renewed-ca.crt");
    const files = ["-key", this.#key, "-out", file, "-config", this.path("ca.cnf")];
    openssl("req", "-x509", "-days", String(days), "-subj", this.#subject, ...files);
    return readFileSync(file);
  }

  path(file: string): string {
    return join(this.dir, file);
  }

  remove(): void {
    rmSync(this.dir, { recursive: true, force: true });
  }
}

function makeKey(path: string): void {
  openssl("ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", path);
  chmodSync(path, 0o600);
}

function openssl(...args: readonly string[]): void {
  execFileSync("openssl", args, { stdio: ["ignore", "ignore", "pipe"] });
}
