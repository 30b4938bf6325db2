/** Each link between three machines and their client is cut in both directions, and in each one alone. Needs root. */
import { test } from "node:test";
import { MACHINE_TEST } from "../../kit/machines.js";
import { cutInTurn, linksOf } from "./cut-links.js";

test("no cut of a single link, in any direction, fails a call or makes masters give up a shard", MACHINE_TEST, (t) =>
  cutInTurn(t, true, (world) =>
    linksOf(world).flatMap(([one, other]) => [
      { from: one, to: other, isOneWay: false },
      { from: one, to: other, isOneWay: true },
      { from: other, to: one, isOneWay: true },
    ]),
  ),
);
