/**
 * A host process with accounts in one of two versions, and a clock that may be wrong.
 *
 *   node kit-bank-host.js '<BankHost as JSON>'
 */
import { Lock } from "../../examples/lock.js";
import { NodeHost } from "../../nodehost/index.js";
import { defineObject, objectApp, objectCalls, Refusal } from "../../nodehost/objects.js";
import { createRealEnv } from "../../shared/env/real-env.js";

export interface BankHost {
  readonly raftAddress: string;
  readonly listenAddress: string;
  readonly apiAddress: string;
  readonly dataDir: string;
  readonly nats: string;
  readonly version: number;
  readonly clockAheadMs: number;
}

const { nats, version, clockAheadMs, ...places }: BankHost = JSON.parse(process.argv[2] ?? "");
/** Version 2 stores cents, so the sum changes if any code meets a state of the other version. */
const UNIT = version === 1 ? 1 : 100;

export const Account = defineObject("account", {
  version,
  ...(version > 1 && {
    migrate: (old: { money: number; sent: number; received: number; random: number }) => ({
      ...old,
      money: old.money * UNIT,
    }),
  }),
  initial: () => ({ money: 100 * UNIT, sent: 0, received: 0, random: 0 }),
  commands: {
    transfer({ state, send }, to: string, amount: number) {
      if (amount * UNIT > state.money) throw new Refusal("insufficient");
      state.money -= amount * UNIT;
      state.sent += 1;
      send(Account, to, "deposit", amount);
      return { version };
    },
    deposit({ state }, amount: number) {
      state.money += amount * UNIT;
      state.received += 1;
      state.random = 1.01 ** Math.random();
    },
    time: ({ now }) => now,
    loop({ state }) {
      while (state.sent >= 0) state.sent += 1;
    },
  },
  queries: { read: ({ state: { money, sent, received } }) => ({ balance: money / UNIT, sent, received }) },
});

const env = { ...createRealEnv(), wallClockMs: () => Date.now() + clockAheadMs };
const host = await NodeHost.open({
  ...places,
  env,
  apps: [objectApp("bank", [Account, Lock])],
  master: { nats: [nats], reportIntervalMs: 500 },
});
objectCalls(host, { commandLimitMs: 3000 });
process.once("disconnect", () => process.exit(1));
process.once("SIGTERM", async () => {
  await host.drain();
  await host.close();
  process.exit(0);
});
console.log(JSON.stringify({ event: "ready", hostId: host.hostId }));
