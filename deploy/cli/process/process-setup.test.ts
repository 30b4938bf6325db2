/** Tests the files and addresses in the settings of a process. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { credsAuthenticator } from "nats";
import { Access } from "../../../shared/access/index.js";
import { loadNatsCredentials } from "../../../shared/bus/index.js";
import { loadConfig } from "../../../shared/config/index.js";
import { createSteadyEnv } from "../../../test/kit/steady.js";
import { eventually } from "../../../test/kit/wait.js";
import { connectBus, listenAddressOptionOf } from "./process-setup.js";

const directory = mkdtempSync(join(tmpdir(), "drumline-setup-"));
after(() => rmSync(directory, { recursive: true }));
/** A valid seed that no server knows. */
const seed = "SUACSSL3UAHUDXKFSNVUZRF5UHPMWZ6BFDTJ7M6USDXIEDNPPQYYYCU3VY";
const NONE = {
  natsUser: undefined,
  natsPassword: undefined,
  natsToken: undefined,
  natsCreds: undefined,
  natsNkey: undefined,
  natsCa: undefined,
  natsTlsFirst: false,
  natsInboxPrefix: "_INBOX",
};

function file(name: string, lines: readonly string[], end = "\n"): string {
  const path = join(directory, name);
  writeFileSync(path, lines.map((line) => line + end).join(""), { mode: 0o600 });
  return path;
}

const CREDS = [
  "-----BEGIN NATS USER JWT-----",
  "eyJ0.eyJq.c2ln",
  "------END NATS USER JWT------",
  "",
  "************************* IMPORTANT *************************",
  "-----BEGIN USER NKEY SEED-----",
  seed,
  "------END USER NKEY SEED------",
];

test("NATS credentials are read with any line endings, nkey seeds also between other lines", () => {
  for (const end of ["\n", "\r\n"]) {
    const { creds = "" } = loadNatsCredentials({ ...NONE, natsCreds: file("creds", CREDS, end) });
    assert.deepEqual(Object(credsAuthenticator(new TextEncoder().encode(creds))("nonce")).jwt, "eyJ0.eyJq.c2ln");
    for (const lines of [[seed], ["# of host 1", seed], CREDS.slice(-3)]) {
      assert.equal(loadNatsCredentials({ ...NONE, natsNkey: file("nkey", lines, end) }).nkeySeed, seed);
    }
  }
});

test("a renewed creds file counts from the next connection on, and a missing one changes nothing", async (t) => {
  const natsCreds = file("renewed", CREDS);
  const renewed = CREDS.with(1, "eyJ0.bmV3.c2ln");
  const changes = [() => file("renewed", renewed), () => rmSync(natsCreds)];
  const logins: string[] = [];
  const server = createServer((socket) => {
    socket
      .on("error", () => {})
      .write(`INFO ${JSON.stringify({ version: "2.10.0", nonce: "nonce", max_payload: 1024 })}\r\n`);
    socket.once("data", (login) => {
      logins.push(/"jwt":"(.*?)"/.exec(String(login))?.[1] ?? "");
      changes.shift()?.();
      socket.end("-ERR 'Authorization Violation'\r\n");
    });
  }).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const flags = {
    data: "d",
    ports: 7500,
    natsCreds,
    nats: `nats://127.0.0.1:${(server.address() as AddressInfo).port}`,
  };
  const bus = connectBus(loadConfig("nodehost", { flags, env: {}, file: undefined }).values, createSteadyEnv(), "host");
  t.after(() => bus.close());
  await eventually("three attempts", () => logins.length >= 3);
  assert.deepEqual(logins.slice(0, 3), [CREDS[1], renewed[1], renewed[1]]);
});

test("invalid credential files for NATS are refused at the start, and never quoted", () => {
  const refuses = (settings: Partial<typeof NONE> | object, expected: RegExp): void => {
    assert.throws(
      () => loadNatsCredentials({ ...NONE, ...settings }),
      (error) => {
        assert.match(String(error), expected);
        assert.doesNotMatch(String(error), /hunter2/);
        return true;
      },
    );
  };
  refuses({ natsCa: join(directory, "nowhere") }, /natsCa .*nowhere cannot be read \(.*ENOENT/);
  refuses({ natsCa: file("ca", ["hunter2"]) }, /natsCa .*ca does not hold PEM certificates/);
  refuses({ natsCreds: file("bad", ["hunter2"]) }, /natsCreds .*bad does not hold what `nsc generate creds` writes/);
  refuses({ natsNkey: file("bad", ["hunter2"]) }, /natsNkey .*bad does not hold a line with a seed/);
  const open = file("open", CREDS);
  chmodSync(open, 0o644);
  for (const key of ["natsCreds", "natsNkey"]) refuses({ [key]: open }, /open has mode 644/);
});

test("TLS towards NATS: with a CA, from the first byte, or both", () => {
  const natsCa = file("ca.crt", ["-----BEGIN CERTIFICATE-----"]);
  const of = (settings: object) => loadNatsCredentials({ ...NONE, ...settings }).tls;
  assert.equal(of({}), undefined);
  assert.deepEqual(of({ natsCa }), { caFile: natsCa, handshakeFirst: false });
  assert.deepEqual(of({ natsTlsFirst: true }), { handshakeFirst: true });
  assert.deepEqual(of({ natsCa, natsTlsFirst: true }), { caFile: natsCa, handshakeFirst: true });
});

test("answers over NATS arrive below the configured prefix", () => {
  const of = (natsInboxPrefix: string) =>
    loadNatsCredentials(
      loadConfig("nodehost", { flags: { data: "d", ports: 7500, natsInboxPrefix }, env: {}, file: undefined }).values,
    );
  assert.equal(of("_INBOX.host1").inboxPrefix, "_INBOX.host1");
  for (const wrong of ["_INBOX.>", "_INBOX.*", "a..b", "a.", "a b"]) {
    assert.throws(() => of(wrong), /natsInboxPrefix is .* expected letters, digits, _ and - between dots/);
  }
});

test("the Raft port listens at listenHost, with IPv6 in brackets", () => {
  const sources = { flags: { data: "d", ports: 7500, listenHost: "::" }, env: {}, file: undefined };
  assert.deepEqual(listenAddressOptionOf(loadConfig("nodehost", sources).values, "a:7500"), {
    listenAddress: "[::]:7500",
  });
});

test("a token with a character that is invalid in headers is rejected, and the error names the cause", () => {
  for (const [token, name] of [
    ["abc\r", "U+000D"],
    ["“abc”", "U+201C"],
    ["a\u00a0b", "U+00A0"],
  ] as const) {
    const tls = { caFile: "not-read.crt" };
    assert.throws(
      () => new Access({ tls, token }),
      new RegExp(`the token holds the character ${name.replace("+", ".")}`),
    );
  }
});
