/** A call stream whose replies get lost while its host answers pings. The test moves the clock and the timers. */
import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { type TestContext, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { OpError } from "../../errors.js";
import type { CallsReplySent } from "../../wire/index.js";
import type { Connection } from "./connection.js";
import { HostLink } from "./host-link.js";
import { Liveness } from "./liveness.js";

const GREETING: CallsReplySent = { windowCalls: 100, windowBytes: 1_000 };

function openLink(t: TestContext, { greets = true, answersPings = true } = {}) {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  t.mock.timers.enable({ apis: ["setInterval", "setTimeout"] });
  const streams: PassThrough[] = [];
  const openCalls = () => {
    const stream = new PassThrough({ objectMode: true });
    if (streams.push(stream) > 1 || greets) stream.push(GREETING);
    const cancel = () => stream.destroy(Object.assign(new Error(), { code: 1, details: "" }));
    return Object.assign(stream, { write: () => true, cancel });
  };
  const liveness = new Liveness(
    async () => answersPings,
    () => false,
  );
  const connection = { address: "host", liveness, openCalls, ready: async () => {}, silence() {} };
  const link = new HostLink(connection as unknown as Connection);
  return {
    streams,
    propose: (timeoutMs: number) => link.ask(1, { propose: { shardId: 1 } }, { timeoutMs }).catch((error) => error),
    async pass(ms: number): Promise<void> {
      for (const endMs = nowMs + ms; nowMs < endMs; ) {
        await nextTurn();
        nowMs += 50;
        t.mock.timers.tick(50);
      }
      await nextTurn();
    },
  };
}

test("a mute stream gets no more calls, and is closed when its open calls have ended", async (t) => {
  const { streams, propose, pass } = openLink(t);
  const [early, patient] = [propose(1_000), propose(60_000)];
  await pass(4_200);
  assert.equal((await early).code, "DL_ERR_TIMEOUT");
  void propose(60_000);
  await pass(50);
  assert.deepEqual(
    streams.map(({ destroyed }) => destroyed),
    [false, false],
  );
  streams[0]?.push({ ...GREETING, answers: [{ id: 2, propose: { value: 7 } }] });
  assert.equal((await patient).propose.value, 7);
  await pass(100);
  assert.equal(streams[0]?.destroyed, true);
});

test("a stream whose greeting is lost is given up, and the next call opens another", async (t) => {
  const { streams, propose, pass } = openLink(t, { greets: false });
  const first = propose(60_000);
  await pass(3_200);
  const error = await first;
  assert.ok(error instanceof OpError && error.outcome === "rejected" && error.code === "DL_ERR_UNREACHABLE");
  void propose(60_000);
  await pass(50);
  assert.equal(streams.length, 2);
});

test("the stream of a silent host is kept, because a late answer shows that the host was only slow", async (t) => {
  const { streams, propose, pass } = openLink(t, { answersPings: false });
  const first = propose(1_000);
  await pass(20_000);
  streams[0]?.push({ ...GREETING, answers: [{ id: 1, propose: {} }] });
  await pass(50);
  assert.equal((await first).isAnswered, true);
});
