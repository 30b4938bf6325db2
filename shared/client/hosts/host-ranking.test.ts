/** The order in which a ShardClient tries hosts. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { REAL_CLIENT_ENV } from "../../env/plain-env.js";
import { OpError } from "../../errors.js";
import { HostRanking } from "./host-ranking.js";

/** A host with this round trip time; undefined: it does not answer. */
function host(address: string, roundTripMs?: number) {
  const pings = { count: 0 };
  const ping = async (): Promise<number> => {
    pings.count += 1;
    if (roundTripMs === undefined) throw new OpError("DL_ERR_UNREACHABLE", address);
    return roundTripMs;
  };
  return { address, ping, pings };
}

const names = (hosts: readonly { readonly address: string }[]): string => hosts.map((h) => h.address).join("");

test("nearest: ordered by measured round trips, unreachable hosts last; a measurement serves many calls", async () => {
  const hosts = [host("c", 30), host("x"), host("a", 1), host("b", 2)];
  const order = new HostRanking(REAL_CLIENT_ENV);
  assert.equal(order.of(hosts, "nearest").length, 4, "nothing is waited for");
  await turn();
  for (let i = 0; i < 20; i++) assert.equal(names(order.of(hosts, "nearest")), "abcx");
  assert.deepEqual(
    hosts.map((h) => h.pings.count),
    [1, 1, 1, 1],
  );
});

test("leader keeps the given order, random does not; both try unreachable hosts last", () => {
  const hosts = [host("a"), host("b"), host("c")];
  const order = new HostRanking(REAL_CLIENT_ENV);
  assert.equal(names(order.of(hosts, "leader")), "abc");
  const orders = new Set(Array.from({ length: 500 }, () => names(order.of(hosts, "random"))));
  assert.equal(orders.size, 6);
  order.onUnreachable("a");
  assert.equal(names(order.of(hosts, "leader")), "bca");
  for (let i = 0; i < 20; i++) assert.match(names(order.of(hosts, "random")), /a$/);
  order.onAnswer("a");
  assert.equal(names(order.of(hosts, "leader")), "abc");
  assert.equal(hosts[0]?.pings.count, 0);
});

test("a replica on which a call has timed out is tried last, for its shard only and until it answers", () => {
  const hosts = [host("a"), host("b"), host("c")];
  const order = new HostRanking(REAL_CLIENT_ENV);
  order.onTimeout("a", 1);
  order.onAnswer("a", 2);
  assert.deepEqual([names(order.of(hosts, "leader", 1)), names(order.of(hosts, "leader", 2))], ["bca", "abc"]);
  order.onAnswer("a", 1);
  assert.equal(names(order.of(hosts, "leader", 1)), "abc");
});
