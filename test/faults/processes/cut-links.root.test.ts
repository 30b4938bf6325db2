/** Each link between three machines and their client is cut once. cut-links.manual.test.ts tries every direction. */
import { test } from "node:test";
import { MACHINE_TEST } from "../../kit/machines.js";
import { cutInTurn, linksOf } from "./cut-links.js";

test("no cut of a single link fails a call or makes masters give up a shard", MACHINE_TEST, (t) =>
  cutInTurn(t, false, (world) => linksOf(world).map(([from, to], i) => ({ from, to, isOneWay: i % 3 === 1 }))),
);
