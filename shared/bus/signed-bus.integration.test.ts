/** Signed control messages with real keys, and what a NATS user without a certificate can do in each mode. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { SimBroker } from "../../nodehost/testkit/bus/sim-broker.js";
import { TestCa } from "../../test/kit/certificates.js";
import { VirtualWorld } from "../../test/kit/virtual-world.js";
import type { CertificateFiles } from "../access/tls/index.js";
import { type Env, type Logger, silentLogger } from "../env/env.js";
import type { Bus, BusMessage, ControlSignatures } from "./port.js";
import { withMessageSigning } from "./signed-bus.js";

const SUBJECT = "drumline.7.host.h1";
const LIMIT = { timeoutMs: 1_000 };
const ca = new TestCa();
const stranger = new TestCa("another CA");
after(() => ca.remove());
after(() => stranger.remove());
const [master, host, foreign] = [ca.issue("master"), ca.issue("host"), stranger.issue("master")];

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const textOf = (payload: Uint8Array): string => new TextDecoder().decode(payload);

function logged(): { readonly lines: string[]; readonly logger: Logger } {
  const lines: string[] = [];
  const note = (fields: object, text: string): void => void lines.push(`${text} ${JSON.stringify(fields)}`);
  return { lines, logger: { ...silentLogger, info: note, warn: note, error: note } };
}

/** A host with the given mode, a master that signs, and a NATS user without a certificate. */
async function rig(signatures: ControlSignatures) {
  const world = new VirtualWorld(1);
  const { lines, logger } = logged();
  const startMs = Date.now();
  const env: Env = { ...world.hostEnv(logger).env, wallClockMs: () => startMs + world.nowMs };
  const broker = new SimBroker({ env });
  const busOf = (name: string, mutualTls?: CertificateFiles, mode = signatures): Bus =>
    withMessageSigning(broker.createBus(name), { mutualTls, signatures: mode, env, onRefused: () => "somebody" });
  const signing = { forger: busOf("forger", foreign), master: busOf("master", master), host: busOf("host", host) };
  const buses = { anybody: busOf("anybody"), ...signing };
  await world.until(Promise.all(Object.values(buses).map((bus) => bus.ready(LIMIT))));
  const taken: string[] = [];
  const listen = (message: BusMessage): void => {
    taken.push(`${textOf(message.payload)}${message.unverified === undefined ? "" : `: ${message.unverified}`}`);
    message.respond?.(bytes(`answer to ${textOf(message.payload)}`));
  };
  buses.host.subscribe("drumline.7.host.*", listen);
  /** The signed messages, as a NATS user without a certificate receives them. */
  const recorded: Uint8Array[] = [];
  buses.anybody.subscribe("drumline.7.host.*", ({ payload }) => void recorded.push(payload));
  await world.run(10);
  const takenOf = async (act: () => void): Promise<string[]> => {
    taken.length = 0;
    act();
    await world.run(10);
    return [...taken];
  };
  return { world, ...buses, busOf, lines, recorded, takenOf };
}

test("signed messages and replies arrive without their signature; an unsigned reply is refused", async () => {
  const { world, master: sender, anybody, takenOf, recorded, lines } = await rig("require");
  assert.deepEqual(await takenOf(() => sender.publish(SUBJECT, bytes("order"))), ["order"]);
  assert.deepEqual(await takenOf(() => sender.publish(SUBJECT, new Uint8Array())), [""]);
  assert.equal(textOf(await world.until(sender.request(SUBJECT, bytes("question"), LIMIT))), "answer to question");
  assert.ok(recorded.every((payload) => payload.length > 400));
  const large = "x".repeat(2_000_000);
  assert.deepEqual(await takenOf(() => sender.publish(SUBJECT, bytes(large))), [large]);
  assert.deepEqual(lines, []);
  anybody.subscribe("drumline.7.report", ({ respond }) => respond?.(bytes("forged")));
  await world.run(10);
  await assert.rejects(world.until(sender.request("drumline.7.report", bytes("report"), LIMIT)), {
    code: "DL_ERR_PERMISSION_DENIED",
    message: /the answer to drumline.7.report is refused: no signature; give its sender a host's certificate/,
  });
});

/** Messages that a NATS user without a certificate can create, also from a recorded request. */
async function forgeries({ world, anybody, forger, master: sender, recorded }: Awaited<ReturnType<typeof rig>>) {
  sender.publish(SUBJECT, bytes("order"));
  await world.run(10);
  const [signed = new Uint8Array()] = recorded;
  const changed = Uint8Array.from(signed);
  changed.set(bytes("Order"));
  const cut = signed.subarray(0, -1);
  const damaged = Uint8Array.from(signed);
  damaged[10] = 0xff;
  const another = "master signed another message, or this one was changed or repeated";
  return [
    [() => anybody.publish(SUBJECT, bytes("forged")), "forged: no signature"],
    [
      () => forger.publish(SUBJECT, bytes("forged")),
      "forged: the certificate of master is not issued by a CA of tlsCa",
    ],
    [() => anybody.publish(SUBJECT, changed), `Order: ${another}`],
    [() => anybody.publish("drumline.7.host.h2", signed), `order: ${another}`],
    [() => anybody.publish(SUBJECT, signed), "order: repeated, or older than an earlier message"],
    [() => anybody.publish(SUBJECT, cut), /^order.*: no signature$/s],
    [() => anybody.publish(SUBJECT, damaged), /^order.*: \S/s],
  ] as const;
}

test("accept: messages without a valid signature are delivered with the reason", async () => {
  const parts = await rig("accept");
  for (const [forge, expected] of await forgeries(parts)) {
    const [taken = "", ...more] = await parts.takenOf(forge);
    if (typeof expected === "string") assert.equal(taken, expected);
    else assert.match(taken, expected);
    assert.deepEqual(more, []);
  }
  assert.deepEqual(parts.lines, []);
});

test("require: messages without a valid signature are dropped, and logged once per minute and sender, with the remedy", async () => {
  const parts = await rig("require");
  for (const [forge] of await forgeries(parts)) assert.deepEqual(await parts.takenOf(forge), []);
  const { world, lines, anybody, takenOf } = parts;
  const unsigned = (): string[] => lines.filter((line) => line.includes('"no signature"'));
  assert.equal(unsigned().length, 1);
  assert.match(unsigned()[0] ?? "", /is refused: give its sender a host's certificate .*"sender":"somebody"/);
  await world.run(60_000);
  await takenOf(() => anybody.publish(SUBJECT, bytes("forged")));
  assert.equal(unsigned().length, 2);
  assert.deepEqual(await takenOf(() => parts.master.publish(SUBJECT, bytes("next"))), ["next"]);
});

test("a request that arrives after a later one is refused", async () => {
  const { world, master: sender, anybody, host: receiver, recorded } = await rig("require");
  for (const text of ["first", "second"]) sender.publish(SUBJECT, bytes(text));
  await world.run(10);
  const taken: string[] = [];
  receiver.subscribe(SUBJECT, ({ payload }) => void taken.push(textOf(payload)));
  await world.run(10);
  for (const payload of [...recorded].reverse()) anybody.publish(SUBJECT, payload);
  await world.run(10);
  assert.deepEqual(taken, ["second"]);
});

test("a recorded reply does not answer a later request", async () => {
  const { world, anybody, master: sender, host: responder } = await rig("require");
  const subject = "drumline.7.report";
  const answers: Uint8Array[] = [];
  anybody.subscribe("_INBOX.>", ({ payload }) => void answers.push(payload));
  const first = responder.subscribe(subject, ({ respond }) => respond?.(bytes("give up your directory")));
  await world.run(10);
  const ask = () => world.until(sender.request(subject, bytes("report"), LIMIT));
  assert.equal(textOf(await ask()), "give up your directory");
  first.close();
  anybody.subscribe(subject, ({ respond }) => respond?.(answers[0] ?? new Uint8Array()));
  await world.run(10);
  await assert.rejects(ask(), /host signed another message, or this one was changed or repeated/);
});

test("the reply to a changed copy of a request does not answer the request", async () => {
  const { world, anybody, master: sender, busOf } = await rig("require");
  const subject = "drumline.7.report";
  const responder = busOf("responder", host, "accept");
  await world.until(responder.ready(LIMIT));
  const isChanged = (payload: Uint8Array): boolean => textOf(payload).startsWith("Report");
  responder.subscribe(subject, ({ payload, respond }) => {
    if (isChanged(payload)) respond?.(bytes("answer"));
  });
  anybody.subscribe(subject, ({ payload, respond }) => {
    if (isChanged(payload)) return;
    const changed = Uint8Array.from(payload);
    changed.set(bytes("R"));
    void anybody.request(subject, changed, LIMIT).then(respond);
  });
  await world.run(10);
  const answer = world.until(sender.request(subject, bytes("report"), LIMIT));
  await assert.rejects(answer, /host signed another message, or this one was changed or repeated/);
});
