/** Tests where a process listens whose name is a loopback address on its own machine. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { listenAddressesOf, loadConfig } from "../../../shared/config/index.js";
import { withReachableListenHost } from "./own-name.js";

const ADDRESSES: Readonly<Record<string, string>> = { a: "127.0.1.1", b: "192.0.2.2", six: "2001:db8::1" };
const TLS = { tlsCa: "ca", tlsCert: "cert", tlsKey: "key" };

/** The addresses of API and HTTP, and the log. */
async function outcomeOf(flags: object): Promise<string> {
  const all = { data: "d", ports: "7500", host: "a", ...flags };
  const { values } = loadConfig("nodehost", { flags: all, env: {}, file: undefined });
  const log: string[] = [];
  const write = (level: string) => (_: object, text: string) => void log.push(`${level} ${text}`);
  const logger = { warn: write("warn"), error: write("error") };
  const reachable = await withReachableListenHost(
    values,
    logger,
    async (name) => ADDRESSES[name] ?? name.match(/^127.*/)?.[0],
  );
  const { apiAddress, httpAddress } = listenAddressesOf(reachable);
  return [apiAddress, httpAddress, ...log].join(" ");
}

test("with certificates and other machines, all ports except the unauthenticated HTTP port are bound to all interfaces", async () => {
  const widened = /^0\.0\.0\.0:7501 a:7502 warn a is the loopback address 127\.0\.1\.1 /;
  assert.match(await outcomeOf({ ...TLS, masters: "a:7400,b:7400" }), widened);
  assert.match(await outcomeOf({ ...TLS, nats: "nats://user:secret@b:4222" }), widened);
  assert.match(await outcomeOf({ ...TLS, masters: "a:7400,late:7400" }), widened);
  assert.match(await outcomeOf({ ...TLS, masters: "six:7400" }), /^\[::\]:7501 a:7502 /);
});

test("without certificates, or without other machines, no port is opened and the log names the cause", async () => {
  assert.match(await outcomeOf({ masters: "a:7400,b:7400" }), /^a:7501 a:7502 error .*\/etc\/hosts.*--listen-host/);
  assert.match(await outcomeOf({ ...TLS, masters: "a:7400" }), /^a:7501 a:7502 warn .*--listen-host/);
});

test("nothing changes for other names, or with listenHost", async () => {
  const spread = { ...TLS, masters: "a:7400,b:7400" };
  assert.equal(await outcomeOf({ ...spread, host: "b" }), "b:7501 b:7502");
  assert.equal(await outcomeOf({ ...spread, host: "late" }), "late:7501 late:7502");
  assert.equal(await outcomeOf({ ...spread, host: "127.0.0.2" }), "127.0.0.2:7501 127.0.0.2:7502");
  assert.equal(await outcomeOf({ ...spread, listenHost: "127.0.0.1" }), "127.0.0.1:7501 127.0.0.1:7502");
});
