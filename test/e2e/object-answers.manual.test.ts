/**
 * The three tiers of stored answers in docs/reference/limits.md, at their values and just above them, on real
 * processes. The last one needs several callers, so the deployment has certificates.
 */
import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { encodeValue } from "../../nodehost/objects.js";
import { HostClient, MasterClient, ShardRegistry } from "../../shared/client/index.js";
import { isOpError } from "../../shared/errors.js";
import { TestCa } from "../kit/certificates.js";
import { MAIN, tempDir } from "../kit/end-to-end.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { APP_MODULE, charsFor } from "./kit-limits.js";

const KIB = 1024;
const MIB = 1024 * KIB;
/** With the 200 bytes that it counts more, this answer has 64 KiB, so that 16 of them are 1 MiB. */
const ANSWER = encodeValue([{ chars: charsFor(64 * KIB - 200, (value) => value) }], "arguments");
const PER_MIB = MIB / (64 * KIB);
const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const DONE = "done";

interface Sender {
  readonly caller: string;
  /** A client that confirms nothing. Without it, each call has an idempotency key of its own. */
  readonly client?: string;
  readonly key?: string;
}

test("stored answers refuse the largest users above 64 MiB, their callers above 96, and all above 128", async (t) => {
  const directory = await tempDir();
  const ca = new TestCa();
  const tls = ca.issue("host");
  const running: DrumlineProcess[] = [];
  const clients: { close(): void }[] = [];
  t.after(async () => {
    for (const client of clients) client.close();
    await Promise.all(running.map((process) => process.kill()));
    ca.remove();
  });
  const start = (name: string, ...args: string[]): DrumlineProcess => {
    const logPath = join(directory, `${name}.log`);
    running.push(new DrumlineProcess({ name, args: [MAIN, ...args, "--json"], logPath, cwd: directory }));
    return running.at(-1) ?? assert.fail();
  };
  const { url } = await start("broker", "broker", "--port", "0").ready();
  const ports = String((await freePortTriples(1))[0]);
  await start("init", "init", "--masters", `127.0.0.1:${ports}`, "--nats", url).exited;
  const files = `tlsCa: ${tls.caFile}\ntlsCert: ${tls.certFile}\ntlsKey: ${tls.keyFile}\n`;
  appendFileSync(join(directory, "drumline.yaml"), files);
  const master = await start("master", "master", "--data", "master", "--ports", ports).ready();
  const started = ["a", "b", "c"].map((name) => {
    return start(name, "nodehost", "--data", name, "--ports", "0", "--app-module", APP_MODULE).ready();
  });
  const addresses = (await Promise.all(started)).map(({ apiAddress }) => apiAddress);
  const masters = new MasterClient([master.apiAddress], { tls });
  const hosts = addresses.map((address) => new HostClient(address, { tls }));
  clients.push(masters, ...hosts);
  const wanted = { app: "kit-limits-app", shards: 1, voters: 3, ...LONG_TIMEOUT };
  await eventually("the keyspace is accepted", () => masters.createKeyspace("main", wanted), HANG_MS);
  await masters.waitForKeyspace("main", LONG_TIMEOUT);
  const registry = await ShardRegistry.open(addresses, { tls }, LONG_TIMEOUT);
  clients.push(registry);
  const shardId = await eventually("the shard is known", () => [...registry.shards.keys()].find(Boolean), HANG_MS);

  let sent = 0;
  let stored = 0;
  let asked = 0;
  /** Resolves to the refusal, or to DONE. A host's certificate may name any caller. */
  const give = async ({ caller, client, key = "k" }: Sender, number = ++sent): Promise<string> => {
    const latestMs = Date.now() + (client === undefined ? 590_000 : 280_000);
    const id = { client: client ?? `key ${number}`, number: client === undefined ? 1 : number, latestMs, confirmed: 0 };
    const call = { shardId, type: "box", key, name: "give", args: ANSWER, id, caller };
    const attempt = async (): Promise<string> => {
      try {
        await hosts[asked % hosts.length]?.callObject(call, LONG_TIMEOUT);
        return DONE;
      } catch (error) {
        if (isOpError(error) && error.code === "DL_ERR_SYSTEM_BUSY") return error.message;
        asked += 1;
        throw error;
      }
    };
    return await eventually("the leader answers", attempt, HANG_MS);
  };
  const accepts = async (sender: Sender, count = 1): Promise<void> => {
    for (let left = count; left > 0; left--, stored++) assert.equal(await give(sender), DONE, `answer ${stored + 1}`);
  };
  /** Callers that each stay small. */
  const fillTo = async (mib: number): Promise<void> => {
    while (stored < mib * PER_MIB) await accepts({ caller: `small ${stored}` });
  };
  const KEYED = /too many answers are kept for this caller's idempotency keys/;
  const UNCONFIRMED = /clients of this caller have not confirmed/;

  const [largeObject, largeClient] = [{ caller: "a" }, { caller: "a", client: "large" }];
  await accepts(largeObject, PER_MIB + 1);
  await accepts(largeClient, PER_MIB);
  await fillTo(64);
  await accepts(largeObject);
  assert.match(await give(largeObject), KEYED);
  await accepts(largeClient);
  assert.match(await give(largeClient), UNCONFIRMED);
  await accepts({ caller: "a", key: "other" }, PER_MIB + 1);
  assert.match(await give({ caller: "a", key: "other" }), KEYED);

  const keyed = (caller: string): Sender => ({ caller, key: `object ${stored}` });
  const unconfirmed = (caller: string): Sender => ({ caller, client: `client ${stored}` });
  for (let i = 0; i <= 8 * PER_MIB; i++) await accepts(keyed("over"));
  for (let i = 0; i < 8 * PER_MIB; i++) for (const of of [keyed, unconfirmed]) await accepts(of("at"));
  await fillTo(96);
  await accepts(keyed("over"));
  assert.match(await give(keyed("over")), KEYED);
  for (const of of [keyed, unconfirmed]) await accepts(of("at"));
  assert.match(await give(keyed("at")), KEYED);
  assert.match(await give(unconfirmed("at")), UNCONFIRMED);

  await fillTo(128);
  await accepts({ caller: "last" });
  for (const of of [keyed, unconfirmed]) assert.match(await give(of("new")), /have not confirmed enough answers/);
  assert.equal(await give(largeObject, 1), DONE, "a repeat");
  const query = { shardId, type: "box", key: "k", name: "counted", args: encodeValue([], "arguments") };
  for (const host of hosts) await host.callObject(query, LONG_TIMEOUT);
});
