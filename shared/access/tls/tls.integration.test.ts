/** Certificate and token files: errors for invalid files name the file, and renewed files are used. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { chmodSync, copyFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { after, test } from "node:test";
import { connect, createServer } from "node:tls";
import { TestCa } from "../../../test/kit/certificates.js";
import { type Logger, noMetrics, silentLogger } from "../../env/env.js";
import { createRealEnv } from "../../env/real-env.js";
import { callerForCertificate, callerForToken, hasRemovedCa, openCertificates, openTokenFile } from "./index.js";

const ca = new TestCa();
after(() => ca.remove());
const good = ca.issue("good");
const HOUR_MS = 3_600_000;

function recordingLogger(): { readonly lines: string[]; readonly logger: Logger } {
  const lines: string[] = [];
  const note = (fields: object, text: string): void => void lines.push(`${text} ${JSON.stringify(fields)}`);
  return { lines, logger: { ...silentLogger, info: note, warn: note, error: note } };
}

function refused(files: Partial<typeof good>, expected: RegExp, use: "host" | "client" = "host"): void {
  assert.throws(
    () => openCertificates({ ...good, ...files }, use, createRealEnv()),
    (error) => {
      assert.ok(error instanceof Error && "code" in error);
      assert.equal(error.code, "DL_ERR_INVALID_CONFIG");
      assert.match(error.message, expected);
      return true;
    },
  );
}

test("invalid certificate files are refused with their name and the valid form", () => {
  openCertificates(good, "host", createRealEnv());
  writeFileSync(ca.path("garbage"), "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n");
  writeFileSync(ca.path("empty"), "");
  refused(
    { caFile: ca.path("nowhere") },
    /caFile .*nowhere cannot be read \(.*ENOENT.*expected a file that this process/,
  );
  refused({ caFile: ca.path("empty") }, /caFile .*empty holds no certificate, expected PEM certificates/);
  refused({ certFile: ca.path("garbage") }, /certFile .*garbage is damaged/);
  refused({ certFile: good.keyFile }, /certFile .*good.key holds no certificate/);
  refused({ keyFile: good.certFile }, /keyFile .*good.crt holds no private key that can be read/);
  refused({ keyFile: ca.issue("other").keyFile }, /other.key does not belong to .*good.crt/);
  const reversed = ca.path("reversed.crt");
  writeFileSync(reversed, Buffer.concat([readFileSync(ca.caFile), readFileSync(good.certFile)]));
  refused(
    { certFile: reversed },
    /reversed.crt begins with another certificate than that of .*good.key, expected that/,
  );
  refused(ca.issue("ended", { days: -1 }), /certFile .*ended.crt expired on .*, expected a renewed certificate/);
  refused(
    ca.issue("client", { usage: "clientAuth" }),
    /client.crt is not a host's certificate, expected extendedKeyUsage/,
  );
  const stranger = new TestCa("stranger");
  refused(
    { caFile: stranger.caFile },
    /good.crt is not signed by a CA of .*expected the CA "CN=drumline test CA" there/,
  );
  stranger.remove();
  const clockBehind = { ...createRealEnv(), wallClockMs: () => Date.now() - 48 * HOUR_MS };
  assert.throws(() => openCertificates(good, "host", clockBehind), /is not valid before/);
  assert.throws(
    () => openCertificates({ caFile: good.caFile, certFile: good.certFile }, "client", createRealEnv()),
    /certFile and keyFile must be used together/,
  );
});

test("renewed files are loaded; an incomplete renewal and an approaching expiry are logged once", async () => {
  const { lines, logger } = recordingLogger();
  const files = ca.issue("renewed");
  const clock = { ms: Date.now() };
  const certificates = openCertificates(files, "host", { ...createRealEnv(), logger, wallClockMs: () => clock.ms });
  const before = certificates.current;
  const renewals: number[] = [];
  const unfollow = certificates.follow(({ expiresAtMs }) => renewals.push(expiresAtMs));
  await certificates.look();
  assert.deepEqual([lines, renewals], [[], []]);
  const next = ca.issue("next", { days: 60 });
  clock.ms = Date.now();
  copyFileSync(next.certFile, files.certFile);
  await certificates.look();
  await certificates.look();
  assert.equal(certificates.current, before);
  assert.equal(lines.length, 1);
  assert.match(
    lines[0] ?? "",
    /cannot be used; the previous certificates stay in force .*renewed.key does not belong to/,
  );
  copyFileSync(next.keyFile, files.keyFile);
  await certificates.look();
  assert.ok(certificates.current.expiresAtMs > before.expiresAtMs);
  assert.deepEqual(renewals, [certificates.current.expiresAtMs]);
  unfollow();
  lines.length = 0;
  clock.ms = certificates.current.expiresAtMs - HOUR_MS;
  await certificates.look();
  await certificates.look();
  clock.ms += 2 * HOUR_MS;
  await certificates.look();
  await certificates.look();
  assert.deepEqual(
    lines.map((line) => line.replace(/ \{.*/, "")),
    ["the certificate expires soon", "the certificate has expired: peers refuse new connections"],
  );
});

test("files that could not be used are retried: after a corrected mode, or when the clock has caught up", async () => {
  const { lines, logger } = recordingLogger();
  const clock = { ms: Date.now() };
  const env = { ...createRealEnv(), logger, wallClockMs: () => clock.ms };
  const [revoked, fresh] = ["r".repeat(32), "f".repeat(32)];
  const tokenFile = ca.path("rotated");
  writeFileSync(tokenFile, `admin ann ${revoked}\n`, { mode: 0o600 });
  const tokens = openTokenFile(tokenFile, env);
  writeFileSync(tokenFile, `admin ann ${fresh}\n`);
  chmodSync(tokenFile, 0o644);
  await tokens.look();
  await tokens.look();
  assert.equal(lines.length, 1);
  assert.match(lines[0] ?? "", /has mode 644, expected 600/);
  chmodSync(tokenFile, 0o600);
  await tokens.look();
  assert.equal(callerForToken(revoked, tokens.current), undefined);
  assert.equal(callerForToken(fresh, tokens.current)?.name, "ann");
  rmSync(tokenFile);
  await tokens.look();
  assert.equal(callerForToken(fresh, tokens.current), undefined);
  assert.match(lines.join("\n"), /the token file is missing/);

  const files = ca.issue("early");
  clock.ms = Date.now();
  const certificates = openCertificates(files, "host", env);
  const before = certificates.current;
  const next = ca.issue("early2", { days: 60 });
  clock.ms = Date.now() - 48 * HOUR_MS;
  copyFileSync(next.certFile, files.certFile);
  copyFileSync(next.keyFile, files.keyFile);
  await certificates.look();
  assert.equal(certificates.current, before);
  clock.ms += 48 * HOUR_MS;
  await certificates.look();
  assert.ok(certificates.current.expiresAtMs > before.expiresAtMs);
});

test("a private key that everybody can read is refused, at the start and later; its group may read it", async () => {
  const files = ca.issue("open-key");
  chmodSync(files.keyFile, 0o640);
  const certificates = openCertificates(files, "host", createRealEnv({ logger: silentLogger }));
  chmodSync(files.keyFile, 0o644);
  await certificates.look();
  assert.match(certificates.refusal ?? "", /open-key.key has mode 644/);
  for (const use of ["host", "client"] as const) refused(files, /open-key.key has mode 644.*chmod 600/, use);
});

test("a removed CA is no longer trusted, even if the changed files are refused", async (t) => {
  const other = new TestCa("removed CA");
  t.after(() => other.remove());
  const files = { ...ca.issue("rotating"), caFile: ca.path("two-cas.crt") };
  writeFileSync(files.caFile, Buffer.concat([readFileSync(ca.caFile), readFileSync(other.caFile)]));
  const certificates = openCertificates(files, "host", createRealEnv({ logger: silentLogger }));
  const before = certificates.current;
  copyFileSync(other.caFile, files.caFile);
  await certificates.look();
  assert.equal(certificates.current, before, "the process keeps the CA of its own certificate");
  copyFileSync(ca.caFile, files.caFile);
  chmodSync(files.keyFile, 0o644);
  await certificates.look();
  assert.ok(certificates.refusal !== undefined && hasRemovedCa(certificates.current, before));
});

/** Logs of opening these files as a host that peers reach as `name`. */
function doubts(files: typeof good, name: string): string[] {
  const { lines, logger } = recordingLogger();
  openCertificates(files, "host", { ...createRealEnv(), logger }, name);
  return lines.map((line) => line.replace(/ \{.*/, ""));
}

test("a host whose certificate lacks the address that peers use is warned at the start", () => {
  for (const name of ["localhost", "127.0.0.1"]) assert.deepEqual(doubts(good, name), []);
  const [doubt, ...more] = doubts(good, "host7.example");
  assert.equal(doubt, "peers refuse this process: its certificate is not for host7.example, by which they reach it");
  assert.deepEqual(more, []);
});

test("an intermediate CA without its root is reported at the start, because OpenSSL would refuse all peers", (t) => {
  const between = new TestCa("intermediate CA");
  t.after(() => between.remove());
  const [request, extensions] = [between.path("own.csr"), between.path("own.ext")];
  writeFileSync(extensions, "basicConstraints=critical,CA:TRUE\n");
  const openssl = (...args: string[]) => execFileSync("openssl", args, { stdio: ["ignore", "ignore", "pipe"] });
  const own = ["-key", between.path("ca.key"), "-subj", "/CN=intermediate CA", "-config", between.path("ca.cnf")];
  openssl("req", "-new", ...own, "-out", request);
  const signer = ["-CA", ca.caFile, "-CAkey", ca.path("ca.key"), "-set_serial", "99", "-days", "30"];
  openssl("x509", "-req", "-in", request, ...signer, "-extfile", extensions, "-out", between.caFile);
  const files = between.issue("host");
  assert.match(doubts(files, "localhost").join(), /^this process refuses its peers: .* add the root$/);
  const caFile = between.path("both.crt");
  writeFileSync(caFile, readFileSync(between.caFile, "utf8") + readFileSync(ca.caFile, "utf8"));
  assert.deepEqual(doubts({ ...files, caFile }, "localhost"), []);
});

test("certificates without a line break between them are all used", async (t) => {
  const old = new TestCa("old CA");
  t.after(() => old.remove());
  const caFile = ca.path("joined.crt");
  writeFileSync(caFile, `${readFileSync(old.caFile, "utf8").trim()}${readFileSync(ca.caFile, "utf8").trim()}`);
  const { pem } = openCertificates({ ...good, caFile }, "host", createRealEnv()).current;
  const server = createServer({ ...pem, requestCert: true, rejectUnauthorized: true }, (socket) => {
    socket.end("let in");
  });
  t.after(() => server.close());
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  for (const authority of [ca, old]) {
    const own = openCertificates(authority.issue("caller"), "host", createRealEnv()).current.pem;
    const socket = connect({ ...own, ca: readFileSync(ca.caFile), host: "127.0.0.1", port });
    const [answer] = await once(socket, "data");
    assert.equal(String(answer), "let in");
    socket.destroy();
  }
});

test("a host is identified by its extended key usage, and other callers by an organizational unit", () => {
  const both = ["1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2"];
  const subject = (OU?: string | string[]) => ({
    CN: "x",
    C: "",
    ST: "",
    L: "",
    O: "",
    ...(OU === undefined ? {} : { OU }),
  });
  const roleOf = (OU?: string | string[], ext_key_usage: string[] = both.slice(1)): string | undefined => {
    const caller = callerForCertificate({
      subject: subject(OU) as Parameters<typeof callerForCertificate>[0]["subject"],
      ext_key_usage,
    });
    return caller === undefined ? undefined : `${caller.role}${caller.isHost ? " host" : ""}`;
  };
  assert.equal(roleOf("drumline-read", both), "read");
  assert.equal(roleOf(), "data");
  assert.equal(roleOf("sales"), "data");
  assert.equal(roleOf("drumline-read"), "read");
  assert.equal(roleOf(["sales", "drumline-operate"]), "operate");
  assert.equal(roleOf("drumline-admin", []), "admin");
  assert.equal(roleOf("drumline-root"), undefined);
  assert.equal(roleOf(["drumline-read", "drumline-admin"]), undefined);
});

test("a role below admin wins over the key usages of a host, even if it is misspelled", () => {
  const callerOf = (units: string) => {
    const files = ca.issue("both", { subject: `${units}/CN=both` });
    const caller = callerForCertificate(new X509Certificate(readFileSync(files.certFile)).toLegacyObject());
    if (caller?.isHost !== true) refused(files, /names a caller's role \(OU=drumline-/i);
    return caller?.isHost === true ? "host" : caller?.role;
  };
  for (const role of ["read", "data", "operate", "web"]) assert.equal(callerOf(`/OU=it/OU=drumline-${role}`), role);
  for (const unit of ["drumline-raed", "drumline-readonly", "drumline-READ", "drumline-admin/OU=drumline-read"]) {
    assert.equal(callerOf(`/OU=${unit}`), undefined, unit);
  }
  for (const unit of ["drumline-admin", "drumline-hosts", "drumline-dev", "read"]) {
    assert.equal(callerOf(`/OU=${unit}`), "host", unit);
  }
});

test("of a refused token file, only the old tokens that it still contains stay valid, with no higher role", async () => {
  const path = ca.path("narrowed.tokens");
  const [ann = "", bob = "", eve = ""] = ["a", "b", "e"].map((letter) => letter.repeat(32));
  const original = `operate ann ${ann}\ndata bob "${bob}"\n`;
  const write = (text: string, mode = 0o600): void => {
    rmSync(path, { force: true, recursive: true });
    writeFileSync(path, text);
    chmodSync(path, mode);
  };
  const replaceByDirectory = (): void => {
    rmSync(path);
    mkdirSync(path);
  };
  write(original);
  const tokens = openTokenFile(path, createRealEnv({ logger: silentLogger }));
  const roles = (): string => [ann, bob, eve].map((one) => callerForToken(one, tokens.current)?.role ?? "-").join(" ");
  let announced = "";
  const unfollow = tokens.follow(() => {
    announced = roles();
  });
  const edits: readonly (readonly [() => void, string])[] = [
    [() => write(original, 0o644), "operate data -"],
    [() => write(`operate ann ${ann}\nadmin eve ${eve}\n`, 0o644), "operate - -"],
    [() => write(`opreate ann ${ann}\n#data bob ${bob}\n`), "operate - -"],
    [() => write(`admin ann ${ann} # was ${bob}\n`), "operate - -"],
    [() => write(`raed ann ${ann}\nbob ${bob}\n`), "read data -"],
    [() => write(`web ann ${ann}\n`, 0o644), "- - -"],
    // Nobody can read a directory as a file, not even root.
    [replaceByDirectory, "- - -"],
  ];
  for (const [edit, expected] of edits) {
    edit();
    await tokens.look();
    assert.deepEqual([roles(), announced, tokens.refusal === undefined], [expected, expected, false]);
    write(original);
    await tokens.look();
    assert.equal(roles(), "operate data -", "the original file is valid again");
  }
  unfollow();
});

test("tokens: only in a private file, never in an error; a removed one becomes invalid", async () => {
  const file = ca.path("tokens");
  const [first, second] = ["a".repeat(32), "b".repeat(40)];
  writeFileSync(file, `# people\n\nread grafana ${first}\noperate  ann\t${second}\n`, { mode: 0o644 });
  const open = () => openTokenFile(file, createRealEnv());
  assert.throws(open, /tokenFile .*tokens has mode 644, expected 600/);
  chmodSync(file, 0o600);
  const tokens = open();
  assert.deepEqual(callerForToken(first, tokens.current), { name: "grafana", role: "read", isHost: false });
  assert.equal(callerForToken(second, tokens.current)?.role, "operate");
  assert.equal(callerForToken("", tokens.current), undefined);
  writeFileSync(file, `read grafana ${first}\n`);
  await tokens.look();
  assert.equal(callerForToken(second, tokens.current), undefined);
  writeFileSync(file, Buffer.from(`\ufeffread grafana ${first}\r\nread ann ${second}\r\n`, "utf16le"));
  await tokens.look();
  assert.equal(callerForToken(second, tokens.current)?.name, "ann", "as some editors save it");
  writeFileSync(file, `read grafana "${first}"\nread ann '${second}'\n`);
  await tokens.look();
  for (const shown of [first, `"${first}"`]) assert.equal(callerForToken(shown, tokens.current)?.name, "grafana");
  assert.equal(callerForToken(second, tokens.current)?.name, "ann");
  const secret = "hunter2hunter2";
  for (const [line, problem] of [
    [`${secret} ann read`, /line 1: no role at its beginning, expected read, data, operate, admin/],
    [`read ${secret}`, /line 1: not three words, expected role, name and token/],
    [`read ann ${secret}`, /line 1: a token of 14 characters, expected at least 32/],
  ] as const) {
    writeFileSync(file, line);
    assert.throws(open, (error) => problem.test(String(error)) && !String(error).includes(secret));
  }
});

test("a rejected file is reported, also by a metric, until it is valid again", async () => {
  const path = ca.path("refused-tokens");
  writeFileSync(path, `admin ann ${"a".repeat(32)}\n`, { mode: 0o600 });
  const values: number[] = [];
  const gauge = () => ({ ...noMetrics.gauge("", ""), set: (value: number) => void values.push(value) });
  const tokens = openTokenFile(path, { ...createRealEnv({ logger: silentLogger }), metrics: { ...noMetrics, gauge } });
  chmodSync(path, 0o644);
  await tokens.look();
  assert.match(tokens.refusal ?? "", /^the previous tokens stay in force.* has mode 644/);
  chmodSync(path, 0o600);
  await tokens.look();
  assert.deepEqual([tokens.refusal, values], [undefined, [0, 1, 0]]);
});
