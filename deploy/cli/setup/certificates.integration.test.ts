/** Tests `drumline certificates`, and that `tlsDir` finds the right files in what it makes. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createPrivateKey, X509Certificate } from "node:crypto";
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { callerForCertificate } from "../../../shared/access/tls/index.js";
import { loadConfig } from "../../../shared/config/index.js";
import { tempDir } from "../../../test/kit/temp.js";
import { readCredentialSettings } from "../common/access.js";
import { Output } from "../common/output.js";
import { runCertificates } from "./certificates.js";

const output = Object.assign(new Output(false), { line: () => {}, note: () => {} });
const base = await tempDir();
const certs = join(base, "my cérts");
await runCertificates(output, certs, ["a,b", "c=c.example,10.0.0.3"], {});

const certificateOf = (name: string): X509Certificate =>
  new X509Certificate(readFileSync(join(certs, name, "tls.crt")));
const roleOf = (name: string): unknown => {
  const caller = callerForCertificate(certificateOf(name).toLegacyObject());
  return caller?.isHost === true ? "host" : caller?.role;
};

function hostConfig(flags: object) {
  return loadConfig("nodehost", { flags: { data: "d", ports: "0", ...flags }, env: {}, file: undefined }).values;
}

test("one command makes the certificates of three machines, an operator and an application", () => {
  assert.deepEqual(["a", "b", "c", "admin", "client"].map(roleOf), ["host", "host", "host", "admin", "data"]);
  const c = certificateOf("c");
  assert.deepEqual(
    [c.checkHost("c.example"), c.checkIP("10.0.0.3"), c.checkHost("a")],
    ["c.example", "10.0.0.3", undefined],
  );
  assert.ok(!readdirSync(join(certs, "a")).includes("ca.key"));
  assert.equal(statSync(join(certs, "a", "tls.key")).mode & 0o077, 0);
});

test("a second call renews and adds with the same CA", async () => {
  const [ca, before] = [new X509Certificate(readFileSync(join(certs, "ca.crt"))), certificateOf("a")];
  await runCertificates(output, certs, ["a"], { client: ["ann=operate"] });
  assert.notEqual(certificateOf("a").serialNumber, before.serialNumber);
  assert.ok(certificateOf("a").verify(ca.publicKey));
  assert.equal(roleOf("ann"), "operate");
  await assert.rejects(runCertificates(output, join(certs, "a"), ["d"], {}), /has a CA without its ca\.key/);
});

test("the two keys are enough to make a certificate that the other machines trust", async () => {
  const saved = join(base, "saved");
  for (const name of ["ca.key", "nats-ca.key"]) cpSync(join(certs, name), join(saved, name));
  await runCertificates(output, saved, ["d"], { client: [] });
  const verify = (ca: string, own: string) => execFileSync("openssl", ["verify", "-CAfile", ca, own]);
  verify(join(certs, "b", "ca.crt"), join(saved, "d", "tls.crt"));
  verify(join(saved, "d", "ca.crt"), join(certs, "b", "tls.crt"));

  const natsCa = readFileSync(join(saved, "nats-ca.crt"));
  rmSync(join(saved, "nats-ca.key"));
  await runCertificates(output, saved, ["e"], { client: [] });
  assert.deepEqual(readFileSync(join(saved, "e", "nats-ca.crt")), natsCa, "a CA that signs nothing needs no key");

  writeFileSync(join(saved, "ca.key"), "damaged");
  await assert.rejects(runCertificates(output, saved, ["f"], {}), { message: /^the certificate of f was not made/ });
});

test("wrong names are refused before anything is made", async () => {
  const directory = join(base, "never");
  for (const [machines, client, message] of [
    [[], undefined, /the machines are missing/],
    [["a", "b:7400"], undefined, /"b:7400", expected a name/],
    [["../a"], undefined, /expected a name/],
    [["10.0.0.256"], undefined, /expected a name/],
    [["a=zürich"], undefined, /"zürich", expected a name in ASCII/],
    [[""], undefined, /machine is ""/],
    [["a", "A"], undefined, /two certificates or files would have the name A/],
    [["admin"], undefined, /two certificates or files would have the name admin/],
    [["ca.key"], undefined, /two certificates or files/],
    [["x".repeat(65)], undefined, /longer than 64/],
    [["a"], ["ann=boss"], /one of the roles/],
  ] as const) {
    await assert.rejects(runCertificates(output, directory, machines, client === undefined ? {} : { client }), message);
  }
  assert.equal(existsSync(directory), false);
});

test("tlsDir is the whole directory, or the part of one machine; a file with its own setting wins", () => {
  assert.equal(hostConfig({ tlsDir: certs, host: "b" }).tlsKey, join(certs, "b", "tls.key"));
  assert.equal(hostConfig({ tlsDir: certs, raftAddress: "c:7500" }).tlsCert, join(certs, "c", "tls.crt"));
  const own = hostConfig({
    tlsDir: join(certs, "c"),
    host: "10.0.0.3",
    tlsCa: "both.crt",
    controlSignatures: "require",
  });
  assert.deepEqual([own.tlsCa, own.tlsCert], ["both.crt", join(certs, "c", "tls.crt")]);
  assert.throws(() => hostConfig({ tlsDir: certs, host: "d" }), /no certificate for d, only for a, admin,/);
  assert.throws(() => hostConfig({ tlsDir: join(base, "none") }), /none cannot be read/);
});

test("a command takes the operator's certificate, or the only one; the path may be relative to the file", () => {
  const file = join(base, "drumline.yaml");
  writeFileSync(file, "tlsDir: my cérts\n");
  assert.equal(readCredentialSettings(file).tls?.certFile, join(certs, "admin", "tls.crt"));
  cpSync(join(certs, "b"), join(base, "on-b", "b"), { recursive: true });
  writeFileSync(file, "tlsDir: on-b\n");
  assert.equal(readCredentialSettings(file).tls?.certFile, join(base, "on-b", "b", "tls.crt"));
});

test("a renewal keeps further names and roles, unless the command gives others", async () => {
  await runCertificates(output, certs, ["k=k.example,10.0.0.9,fd00::9"], { client: ["bob=read", "client=web"] });
  const names = certificateOf("k").subjectAltName;
  await runCertificates(output, certs, ["k"], {});
  await runCertificates(output, certs, [], { client: ["bob"] });
  assert.deepEqual([certificateOf("k").subjectAltName, roleOf("bob"), roleOf("client")], [names, "read", "web"]);
  await runCertificates(output, certs, ["k="], { client: ["client=data"] });
  assert.deepEqual([certificateOf("k").checkHost("k.example"), roleOf("client")], [undefined, "data"]);
});

test("a renewal that would turn a caller into a machine, or back, is refused before anything is written", async () => {
  await runCertificates(output, certs, ["m"], { client: ["joe=operate"] });
  await assert.rejects(runCertificates(output, certs, ["new", "joe"], {}), /joe is a caller: renew it with --client/);
  await assert.rejects(runCertificates(output, certs, [], { client: ["m"] }), /m is a machine/);
  assert.ok(!existsSync(join(certs, "new")));
});

test("each new CA has its own name, and the key of an earlier release keeps the name of its CA", async () => {
  const next = join(base, "next");
  const subjectIn = (directory: string): string => new X509Certificate(readFileSync(join(directory, "ca.crt"))).subject;
  await runCertificates(output, next, ["a"], { client: [] });
  assert.notEqual(subjectIn(next), subjectIn(certs));
  const key = createPrivateKey(readFileSync(join(next, "ca.key")));
  writeFileSync(join(next, "ca.key"), key.export({ type: "sec1", format: "pem" }));
  rmSync(join(next, "ca.crt"));
  await runCertificates(output, next, ["a"], { client: [] });
  assert.equal(subjectIn(next), "CN=drumline CA");
});
