/**
 * Tests a known data directory that starts at another address: a host that has moved is accepted after some seconds,
 * and a copy is refused while the original runs.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRealEnv } from "../../shared/env/real-env.js";
import { OpError } from "../../shared/errors.js";
import type { Hello } from "../transport/index.js";
import { HostMoveVerifier } from "./host-move-verifier.js";

const EARLIER = { raftAddress: "old:1", nonce: "first" };

function hello(nonce: string, raftAddress = "new:1"): Hello {
  return {
    wireVersionMin: 2,
    wireVersionMax: 2,
    deploymentId: 1,
    hostId: "h",
    dataSetId: "d",
    incarnation: { counter: 2, nonce },
    recoveredWalSequence: 0,
    raftAddress,
  };
}

/** `answers` is the incarnation that answers at the earlier address. */
function examined(answers: { nonce: string | undefined }, known = true) {
  let nowMs = 0;
  let calls = 0;
  const line = {
    beat: () => {
      calls += 1;
    },
    flush: () => {},
    ...(known ? { peerAt: () => (answers.nonce === undefined ? undefined : hello(answers.nonce, "old:1")) } : {}),
  };
  const moved = new HostMoveVerifier({ ...createRealEnv(), now: () => nowMs }, line);
  const at = (ms: number, newcomer = hello("second")): string => {
    nowMs = ms;
    try {
      moved.check(newcomer, EARLIER);
      return "heard";
    } catch (error) {
      assert.ok(error instanceof OpError);
      return error.code;
    }
  };
  return { at, calls: () => calls };
}

test("while the earlier incarnation answers, the new process must wait, and is then refused as a clone", () => {
  const { at, calls } = examined({ nonce: "first" });
  assert.deepEqual(
    [at(0), at(3_000), at(5_900), at(6_000)],
    [...Array(3).fill("DL_ERR_SYSTEM_BUSY"), "DL_ERR_HOST_CLONED"],
  );
  assert.equal(calls(), 4, "the earlier address is called each time");
});

test("if nobody answers at the earlier address for three seconds, the host has moved", () => {
  const answers: { nonce: string | undefined } = { nonce: "first" };
  const { at } = examined(answers);
  assert.equal(at(0), "DL_ERR_SYSTEM_BUSY");
  answers.nonce = undefined;
  assert.deepEqual([at(1_000), at(3_000)], ["DL_ERR_SYSTEM_BUSY", "heard"]);
});

test("an alias of the same process, another host at the old address, or an unchanged address is accepted immediately", () => {
  assert.equal(examined({ nonce: "second" }).at(0), "heard");
  assert.equal(examined({ nonce: "somebody" }).at(0), "heard");
  assert.equal(examined({ nonce: "first" }).at(0, hello("second", EARLIER.raftAddress)), "heard");
  assert.equal(examined({ nonce: "first" }, false).at(0), "heard", "a transport that cannot tell");
});
