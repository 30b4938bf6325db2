/** Certificates that are accepted for signatures, and the key that signs after a renewal. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createPrivateKey, sign, X509Certificate } from "node:crypto";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { after, test } from "node:test";
import { TestCa } from "../../../test/kit/certificates.js";
import { type Logger, silentLogger } from "../../env/env.js";
import { createRealEnv } from "../../env/real-env.js";
import { type CertificateFiles, MessageSigner, openCertificates, type Signature } from "./index.js";

const DAY_MS = 86_400_000;
const ca = new TestCa();
after(() => ca.remove());
const good = ca.issue("good");
const text = Buffer.from("text");

function openssl(...args: readonly string[]): void {
  execFileSync("openssl", args, { stdio: ["ignore", "ignore", "pipe"] });
}

function keysOf(files: CertificateFiles, logger: Logger = silentLogger, wallClockMs = () => Date.now()) {
  const env = { ...createRealEnv({ logger }), wallClockMs };
  const certificates = openCertificates(files, "host", env);
  return { certificates, keys: new MessageSigner(certificates, env) };
}

/** Signs without the validation that MessageSigner does for its own files. */
function signedWith({ certFile, keyFile }: CertificateFiles): Signature {
  const pem = readFileSync(certFile, "utf8").match(/-----BEGIN[^-]+-----[^-]+-----END[^-]+-----/g) ?? [];
  const key = createPrivateKey(readFileSync(keyFile));
  const digest = key.asymmetricKeyType === "ed25519" ? null : "sha256";
  return { certificates: pem.map((one) => new X509Certificate(one).raw), signature: sign(digest, text, key) };
}

/** Issues the certificate of `files` again with the key of `issuer`, and appends the certificate of `issuer`. */
function issuedBy(issuer: CertificateFiles, files: CertificateFiles, name: string): CertificateFiles {
  const signer = ["-CA", issuer.certFile, "-CAkey", issuer.keyFile, "-set_serial", "77", "-days", "30"];
  const made = ["-in", ca.path(`${name}.csr`), "-extfile", ca.path(`${name}.ext`), "-out", files.certFile];
  openssl("x509", "-req", ...made, ...signer);
  writeFileSync(files.certFile, readFileSync(files.certFile, "utf8") + readFileSync(issuer.certFile, "utf8"));
  return files;
}

test("a signature needs a valid certificate of a host, issued by a CA of the deployment", () => {
  const clock = { aheadMs: 0 };
  const { keys } = keysOf(good, silentLogger, () => Date.now() + clock.aheadMs);
  const why = (files: CertificateFiles): string => keys.whyUnverified(text, signedWith(files));
  assert.equal(why(good), "");
  assert.equal(why(ca.issue("other")), "");
  assert.equal(
    keys.whyUnverified(Buffer.from("Text"), signedWith(good)).startsWith("good signed another message"),
    true,
  );
  const other = signedWith(ca.issue("other"));
  assert.match(keys.whyUnverified(text, { ...signedWith(good), signature: other.signature }), /^good signed another/);
  assert.match(keys.whyUnverified(text, { ...other, signature: Buffer.of() }), /^other signed another/);
  assert.match(keys.whyUnverified(text, { ...other, certificates: [text] }), /^its certificate cannot be read/);
  const client = ca.issue("client", { usage: "clientAuth" });
  assert.equal(why(client), "the certificate of client is a client's, not a host's");
  const reader = ca.issue("reader", { subject: "/OU=drumline-read/CN=reader" });
  assert.equal(why(reader), "the certificate of reader is a client's, not a host's", "although it has both usages");
  assert.equal(why(ca.issue("ended", { days: -1 })), "the certificate of ended has expired");
  const stranger = new TestCa("stranger");
  assert.equal(why(stranger.issue("foreign")), "the certificate of foreign is not issued by a CA of tlsCa");
  stranger.remove();
  const minted = issuedBy(client, ca.issue("minted"), "minted");
  assert.equal(why(minted), "the certificate of minted is not issued by a CA of tlsCa", "a client is no CA");
  clock.aheadMs += 31 * DAY_MS;
  assert.equal(why(good), "the certificate of good has expired", "also if it was judged before");
  clock.aheadMs -= 62 * DAY_MS;
  assert.equal(why(good), "the certificate of good is not valid yet");
});

test("issuers are CAs: intermediate ones except client CAs, and roots of version 1", (t) => {
  const { keys } = keysOf(good);
  const between = (name: string, extensions: string): CertificateFiles => {
    const files = ca.issue(name);
    writeFileSync(ca.path(`${name}.ext`), `${extensions}\n`);
    return issuedBy({ ...files, certFile: ca.caFile, keyFile: ca.path("ca.key") }, files, name);
  };
  const isCa = "basicConstraints=critical,CA:TRUE";
  const own = (name: string, issuer: CertificateFiles): CertificateFiles => issuedBy(issuer, ca.issue(name), name);
  assert.equal(keys.whyUnverified(text, signedWith(own("under", between("between", isCa)))), "");
  const forClients = own("under-clients", between("clients", `${isCa}\nextendedKeyUsage=clientAuth`));
  assert.match(keys.whyUnverified(text, signedWith(forClients)), /is not issued by a CA of tlsCa$/);
  const plain = own("under-plain", between("plain", "subjectAltName=DNS:plain"));
  assert.match(keys.whyUnverified(text, signedWith(plain)), /is not issued by a CA of tlsCa$/);
  const old = new TestCa("old CA");
  t.after(() => old.remove());
  const [request, key] = [old.path("own.csr"), old.path("ca.key")];
  openssl("req", "-new", "-key", key, "-subj", "/CN=old CA", "-out", request, "-config", old.path("ca.cnf"));
  openssl("x509", "-req", "-in", request, "-signkey", key, "-days", "30", "-out", old.caFile);
  const files = old.issue("host");
  assert.equal(keysOf(files).keys.whyUnverified(text, signedWith(files)), "");
});

test("a renewed certificate signs later messages; signatures of the former one count until it expires", async () => {
  const files = ca.issue("renewed");
  const { keys, certificates } = keysOf(files);
  const before = keys.sign(text);
  keys.follow();
  const next = ca.issue("next");
  copyFileSync(next.certFile, files.certFile);
  copyFileSync(next.keyFile, files.keyFile);
  await certificates.look();
  const now = keys.sign(text);
  assert.notDeepEqual(now.certificates, before.certificates);
  for (const signature of [before, now]) assert.equal(keysOf(good).keys.whyUnverified(text, signature), "");
  keys.unfollow();
});

test("a CA that is removed from tlsCa invalidates its certificates, also verified ones", async (t) => {
  const former = new TestCa("former CA");
  t.after(() => former.remove());
  const caFile = ca.path("both.crt");
  writeFileSync(caFile, readFileSync(ca.caFile, "utf8") + readFileSync(former.caFile, "utf8"));
  const { keys, certificates } = keysOf({ ...good, caFile });
  keys.follow();
  t.after(() => keys.unfollow());
  const signature = signedWith(former.issue("lost"));
  assert.equal(keys.whyUnverified(text, signature), "");
  copyFileSync(ca.caFile, caFile);
  await certificates.look();
  assert.match(keys.whyUnverified(text, signature), /^the certificate of lost is not issued by a CA of tlsCa/);
});

test("other key types can sign, too; an RSA key causes a warning at the start", () => {
  const lines: string[] = [];
  const logger = { ...silentLogger, warn: (_fields: object, line: string) => void lines.push(line) };
  for (const [type, ...options] of [["ed25519"], ["rsa", "-pkeyopt", "rsa_keygen_bits:2048"]]) {
    const files = ca.issue(`of-${type}`);
    openssl("genpkey", "-algorithm", type ?? "", ...options, "-out", files.keyFile);
    const request = ["-subj", "/CN=it", "-out", ca.path(`of-${type}.csr`), "-config", ca.path("ca.cnf")];
    openssl("req", "-new", "-key", files.keyFile, ...request);
    issuedBy({ ...files, certFile: ca.caFile, keyFile: ca.path("ca.key") }, files, `of-${type}`);
    const { keys } = keysOf(files, logger);
    assert.equal(keysOf(good).keys.whyUnverified(text, keys.sign(text)), "", type);
    assert.equal(lines.length, type === "ed25519" ? 0 : 1);
    assert.match(lines.pop() ?? "RSA key", /RSA key/);
  }
});

test("a certificate with an empty subject signs, and is known by its other names", () => {
  const { keys } = keysOf(good);
  const nameless = ca.issue("nameless", { subject: "/", names: "critical,DNS:a.example" });
  assert.equal(keys.whyUnverified(text, keysOf(nameless).keys.sign(text)), "");
  assert.match(keys.whyUnverified(Buffer.from("other"), signedWith(nameless)), /^DNS:a\.example signed another/);
});

test("a CA that was renewed with the same key stays valid after its previous certificate expires", () => {
  const [ending, renewed] = [ca.renewed(1), ca.renewed(20)];
  for (const order of [
    [ending, renewed],
    [renewed, ending],
  ]) {
    const caFile = ca.path("twice.crt");
    writeFileSync(caFile, Buffer.concat(order));
    const clock = { aheadDays: 0 };
    const { keys } = keysOf({ ...good, caFile }, silentLogger, () => Date.now() + clock.aheadDays * DAY_MS);
    const verdicts = [0, 2, 21].map((days) => {
      clock.aheadDays = days;
      return keys.whyUnverified(text, signedWith(good));
    });
    assert.deepEqual(verdicts, ["", "", "the certificate of good has expired"]);
  }
});
