/** Uses held timers, `keepWork`, the names of skipped objects, and tracing channels. */
import { tracingChannel } from "node:diagnostics_channel";
import { defineObject } from "drumline/objects";
import { open } from "drumline/server";
import { fails, PATIENT, until, works } from "./kit.mjs";

let isBankOpen = false;

const Account = defineObject("account", {
  initial: () => ({ cents: 0, paidOut: 0 }),
  commands: {
    deposit: ({ state }, cents) => (state.cents += cents),
    pay: ({ send }, payee) => void send(Account, payee, "deposit", 10),
    payOut: ({ start }) => void start("payout"),
  },
  effects: {
    payout: {
      retry: { maxMs: 1_000 },
      run: () => until(() => isBankOpen),
      done: ({ state }) => ++state.paidOut,
    },
  },
  queries: { read: ({ state }) => ({ ...state }) },
});

const drumline = await open({ objects: [Account], data: "data", shards: 2, ports: 0, ...PATIENT });
const account = (key) => drumline.object(Account, key);
const recordOf = (key, more) => ({ type: "account", key, state: { cents: 100, paidOut: 0 }, ...more });

async function correct(key, options) {
  for await (const record of drumline.export("account", { revisions: true })) {
    if (record.key !== key) continue;
    const correction = { ...record, state: { ...record.state, cents: 7 }, ifRevision: record.revision };
    return await drumline.import([correction], { onWarning() {}, ...options });
  }
}

const rent = { name: "rent", time: Date.UTC(2000, 0), command: "pay", args: ["bob"] };
await works("an import", () => drumline.import([recordOf("alice", { timers: [rent] }), recordOf("bob")]));
await works("the overdue timer pays the imported account", async () => {
  await until(async () => (await account("bob").read()).cents !== 100);
  return await account("bob").read();
});

const skipped = [];
const onSkipped = (object) => skipped.push(object);
await works("an existing object", () => drumline.import([recordOf("bob"), recordOf("carol")], { onSkipped }));
await works("is named", () => skipped);

await account("bob").payOut();
await account("carol").payOut();
await works("a correction that keeps work", () => correct("bob", { keepWork: true }));
await works("a correction that drops work", () => correct("carol", { keepWork: false }));
await fails("keepWork as a string", () => correct("bob", { keepWork: "yes" }));
isBankOpen = true;
await until(async () => (await account("bob").read()).paidOut > 0);
await works("only the kept effect finishes", async () => [await account("bob").read(), await account("carol").read()]);

const events = [];
const note = (event) => () => events.push(event);
tracingChannel("drumline:call").subscribe({ start: note("start"), asyncEnd: note("asyncEnd") });
await account("alice").deposit(1);
await works("a call is traced", () => events);
await drumline.close();
