/** PipelinedSession in virtual time, against the real session table and the real `kv` state machine. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeKvNumber, encodeKvCommand, encodeKvText, KvStatus } from "../../../nodehost/apps/index.js";
import { KvMachine } from "../../../nodehost/apps/kv/kv-machine.js";
import { SessionTable } from "../../../nodehost/rsm/session-table.js";
import { kvAppend, kvGet, kvText } from "../../../test/kit/kv-keyspace.js";
import { VirtualWorld } from "../../../test/kit/virtual-world.js";
import { seedsOf } from "../../../test/kit/volume.js";
import { encodeCommandBatch } from "../../codec/command-batch.js";
import { type Env, pause, silentLogger } from "../../env/env.js";
import { isOpError, OpError } from "../../errors.js";
import { LIMITS } from "../../limits.js";
import { IS_DELETE_ONLY_COMMAND } from "../../types/capacity.js";
import { SERIES_ID_CLOSE_SESSION, SERIES_ID_OPEN_SESSION } from "../../types/session.js";
import { BacklogError } from "../hosts/call-stream.js";
import type { ClientCallOptions, ProposeAnswer } from "../hosts/host-client.js";
import { PipelinedSession, SESSIONS_MAX } from "./pipelined-session.js";
import type { OpenedSession, SessionCalls, SessionProposal } from "./session-calls.js";

const ROUND_TRIP_MS = 100;
const EMPTY_BATCH = encodeCommandBatch([]);

class Shard implements SessionCalls {
  readonly world: VirtualWorld;
  readonly env: Env;
  readonly session: PipelinedSession;
  readonly table: SessionTable;
  readonly machine = new KvMachine();
  /** The probability of each kind of fault. */
  faultRate = 0;
  appliesBatches: boolean;
  isHeapFull = false;
  leader = "a";
  /** A host that takes proposals and never answers. */
  frozen = "";
  index = 0;
  shed = 0;
  /** The next attempt that no limit refuses times out. */
  losesNext: "request" | "answer" | undefined;
  /** Replaces the data of each result. */
  paddingBytes = 0;

  constructor(seed = 1, isOrdered = true, table = new SessionTable({ resultsMayBeLost: true })) {
    this.table = table;
    this.appliesBatches = isOrdered;
    this.world = new VirtualWorld(seed);
    this.env = this.world.hostEnv(silentLogger).env;
    this.session = new PipelinedSession(1, this, isOrdered);
  }

  /** The numbers that were appended, in order. */
  get applied(): number[] {
    return (kvText(this.machine.lookup(kvGet("k"))).match(/.{6}/g) ?? []).map(Number);
  }

  /** Resolves to the position of the number in `applied`, or to the code and outcome of the error. */
  append(number: number, options?: ClientCallOptions): Promise<number | string> {
    return this.session.propose({ bytes: kvAppend("k", `${number}`.padStart(6)), weight: 1 }, options).then(
      ({ data }) => decodeKvNumber(data) / 6 - 1,
      (error: unknown) => (isOpError(error) ? `${error.code} ${error.outcome}` : Promise.reject(error)),
    );
  }

  /** Appends the numbers from 0, without waiting for the answers. */
  async stream(count: number, onNumber: (number: number) => void = () => {}): Promise<(number | string)[]> {
    const results: Promise<number | string>[] = [];
    for (const number of numbers(count)) {
      onNumber(number);
      results.push(this.append(number));
      await this.world.run(2);
    }
    return await this.world.until(Promise.all(results));
  }

  evict(): void {
    for (const { clientId } of [...this.table.list()])
      this.table.begin({ clientId, seriesId: SERIES_ID_CLOSE_SESSION, respondedTo: 0 }, ++this.index);
  }

  async open(): Promise<OpenedSession> {
    await pause(this.env.timers, ROUND_TRIP_MS);
    const index = ++this.index;
    const clientId = index.toString(16).padStart(16, "0");
    this.table.begin({ clientId, seriesId: SERIES_ID_OPEN_SESSION, respondedTo: 0 }, index);
    return { shardId: 1, clientId, seriesId: index + 1, respondedTo: index, appliesBatches: this.appliesBatches };
  }

  async propose(...[proposal, limit, again]: Parameters<SessionCalls["propose"]>): Promise<ProposeAnswer> {
    const endMs = this.env.now() + (limit?.timeoutMs ?? 0);
    for (;;) {
      const isLost = this.leader === this.frozen;
      proposal.onAttempt(this.leader);
      await pause(this.env.timers, isLost ? 5 * ROUND_TRIP_MS : ROUND_TRIP_MS);
      if (limit?.signal?.aborted === true) throw new OpError("DL_ERR_CANCELED");
      const answer = isLost ? new OpError("DL_ERR_TIMEOUT") : this.#attempt(proposal);
      if (!(answer instanceof OpError)) return answer;
      if (!again(answer) || this.env.now() >= endMs) throw answer;
    }
  }

  async close(): Promise<void> {}

  firstAddress(): string {
    return this.leader;
  }

  onShed(count: number): void {
    this.shed += count;
  }

  #attempt(proposal: SessionProposal): ProposeAnswer | OpError {
    const isRefused =
      this.#refuses(proposal.command) || (this.#isFault() && proposal.command.length > EMPTY_BATCH.length);
    if (isRefused) return new OpError("DL_ERR_HEAP_FULL");
    const lost = this.losesNext;
    this.losesNext = undefined;
    if (this.#isFault(0.2)) this.evict();
    if (this.#isFault()) return new OpError("DL_ERR_NOT_LEADER");
    if (this.#isFault() || lost === "request") {
      // The entry arrives after the client has given up on this attempt.
      this.env.timers.after(lost ? 10 * ROUND_TRIP_MS : this.env.random.int(10 * ROUND_TRIP_MS), () =>
        this.#apply(proposal),
      );
      return new OpError("DL_ERR_TIMEOUT");
    }
    const answer = this.#apply(proposal);
    return this.#isFault() || lost ? new OpError("DL_ERR_TIMEOUT") : answer;
  }

  #apply({ session, command }: SessionProposal): ProposeAnswer | OpError {
    assert.ok(
      session.seriesId > session.respondedTo && session.seriesId - session.respondedTo <= LIMITS.sessionResultsMax,
    );
    const verdict = this.table.begin(session, ++this.index);
    if (verdict.kind === "refused") return new OpError(verdict.code);
    if (verdict.kind === "answered") return { data: new Uint8Array(0), ...verdict.result, index: this.index };
    const answer = this.#update(command);
    this.table.record(session, this.#isFault() ? undefined : answer);
    return answer;
  }

  #update(cmd: Uint8Array): ProposeAnswer {
    const [result] = this.machine.update([{ index: this.index, cmd }]);
    const padding = this.paddingBytes > 0 && { data: new Uint8Array(this.paddingBytes) };
    return { value: 0, data: new Uint8Array(0), ...result, ...padding, index: this.index };
  }

  #refuses(command: Uint8Array): boolean {
    return this.isHeapFull && !this.machine[IS_DELETE_ONLY_COMMAND](command);
  }

  #isFault(share = 1): boolean {
    return this.env.random.next() < share * this.faultRate;
  }
}

const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

async function checkOutcomes(isOrdered: boolean): Promise<void> {
  const outcomes = new Set<string>();
  for (const seed of seedsOf(8, 200)) {
    const shard = new Shard(seed, isOrdered);
    shard.faultRate = 0.1;
    const results = new Map<number, number | string>();
    const caller = async (first: number): Promise<void> => {
      for (let number = first; number < 1_000; number += 64) {
        await pause(shard.env.timers, shard.env.random.int(ROUND_TRIP_MS));
        results.set(number, await shard.append(number, { timeoutMs: 200 + shard.env.random.int(2_000) }));
      }
    };
    await shard.world.until(Promise.all(numbers(64).map(caller)));
    await shard.world.run(40 * ROUND_TRIP_MS);
    const { applied } = shard;
    assert.equal(new Set(applied).size, applied.length, `seed ${seed}: a write was applied twice`);
    for (const [number, result] of results) {
      const what = `seed ${seed}: write ${number} ended with ${result}`;
      if (typeof result === "number") assert.equal(applied[result], number, what);
      else outcomes.add(result.split(" ")[1] ?? "");
      if (String(result).endsWith("unknown")) continue;
      assert.equal(applied.includes(number), !String(result).endsWith("rejected"), what);
    }
  }
  assert.deepEqual([...outcomes].sort(), ["applied", "rejected", "unknown"]);
}

for (const isOrdered of [true, false]) {
  const write = `each ${isOrdered ? "ordered" : "unordered"} write`;
  test(`with faults and mixed timeouts, ${write} is applied as often as its outcome says, and gets its own result`, () =>
    checkOutcomes(isOrdered));
}

test("a burst of 20,000 writes takes one session and a few round trips, and keeps its order", async () => {
  const shard = new Shard();
  const results = await shard.world.until(Promise.all(numbers(20_000).map((number) => shard.append(number))));
  assert.deepEqual(results, numbers(20_000));
  assert.equal(shard.table.size, 1);
  assert.ok(shard.world.nowMs < 7 * ROUND_TRIP_MS, `${shard.world.nowMs} ms`);
});

test("a steady stream of writes hardly waits for the window", async () => {
  const shard = new Shard();
  await shard.stream(200);
  const tookMs: number[] = [];
  for (const number of numbers(300)) {
    const startMs = shard.env.now();
    void shard.append(number).then(() => tookMs.push(shard.env.now() - startMs));
    await shard.world.run(1);
  }
  await shard.world.run(3 * ROUND_TRIP_MS);
  assert.ok(Math.max(...tookMs) < 1.2 * ROUND_TRIP_MS, `${Math.max(...tookMs)} ms`);
});

test("later writes do not overtake those that wait on a frozen host, or whose session was evicted", async () => {
  const shard = new Shard();
  const results = await shard.stream(1_500, (number) => {
    if (number === 200) shard.frozen = "a";
    if (number === 220) shard.leader = "b";
    if (number === 1_000) shard.evict();
  });
  assert.deepEqual(results, numbers(1_500));
});

test("a shard that applies no batches gets single writes in a session, in order", async () => {
  const shard = new Shard();
  shard.appliesBatches = false;
  assert.deepEqual(await shard.stream(600), numbers(600));
  assert.equal(shard.index - shard.table.size, 600);
});

const DELETION = { bytes: encodeKvCommand({ op: "delete", key: encodeKvText("k") }), weight: 1 };

test("a deletion succeeds on a full heap, although its batch is refused and its own answer is lost", async () => {
  const shard = new Shard();
  await shard.world.until(shard.append(0));
  shard.isHeapFull = true;
  shard.losesNext = "answer";
  const both = Promise.all([shard.append(1), shard.session.propose(DELETION, undefined)]);
  const [refused, deleted] = await shard.world.until(both);
  assert.deepEqual([refused, deleted.value, shard.applied], ["DL_ERR_HEAP_FULL rejected", KvStatus.Ok, []]);
});

for (const lost of ["request", "answer"] as const) {
  test(`a batch whose ${lost} is lost and whose retry meets a limit gives each write its true outcome`, async () => {
    const shard = new Shard();
    await shard.world.until(shard.append(0));
    shard.losesNext = lost;
    const both = Promise.all([shard.append(1), shard.session.propose(DELETION, undefined)]);
    await shard.world.run(1.5 * ROUND_TRIP_MS);
    shard.isHeapFull = true;
    const [appended, deleted] = await shard.world.until(both);
    // A lost request arrives after all.
    await shard.world.run(20 * ROUND_TRIP_MS);
    const expected = lost === "answer" ? 1 : "DL_ERR_HEAP_FULL rejected";
    assert.deepEqual([appended, deleted.value, shard.applied], [expected, KvStatus.Ok, []]);
  });
}

test("the series of rejected writes are used again, so that they do not outrun the log", async () => {
  const shard = new Shard(1, false);
  shard.isHeapFull = true;
  for (const _ of numbers(20)) {
    const refused = numbers(20).map((number) => shard.append(number));
    await shard.world.until(Promise.all([...refused, shard.session.propose(DELETION, undefined)]));
  }
  for (const { seriesId } of shard.session.close(new OpError("DL_ERR_CLOSED")))
    assert.ok(seriesId <= shard.index + 21, `series ${seriesId} at index ${shard.index}`);
});

test("512 unordered writes are in flight together, in a few sessions that are replaced without an error", async () => {
  const shard = new Shard(1, false);
  const burst = async (): Promise<number> => {
    const startMs = shard.env.now();
    const results = await shard.world.until(Promise.all(numbers(512).map((number) => shard.append(number))));
    assert.ok(results.every(Number.isInteger));
    return shard.env.now() - startMs;
  };
  await shard.world.until(shard.append(0));
  assert.equal(shard.table.size, 1);
  for (const _ of numbers(2)) await burst();
  assert.ok((await burst()) < 1.5 * ROUND_TRIP_MS);
  shard.evict();
  await burst();
  assert.ok(shard.table.size <= SESSIONS_MAX);
  assert.equal(shard.applied.length, 4 * 512 + 1);
});

test("answers of 64 KiB do not make the shard evict the session of another client", async () => {
  const shard = new Shard(1, false, new SessionTable());
  shard.paddingBytes = 64 * 1024;
  const { clientId } = await shard.world.until(shard.open());
  const command = { bytes: kvAppend("k", "x"), weight: 1 };
  await shard.world.until(Promise.all(numbers(1_000).map(() => shard.session.propose(command, undefined))));
  assert.ok([...shard.table.list()].some((session) => session.clientId === clientId));
});

for (const isOrdered of [true, false]) {
  test(`${isOrdered ? "ordered" : "unordered"} writes continue beside one with a long timeout that is slow`, async () => {
    const shard = new Shard(1, isOrdered);
    await shard.stream(100);
    const propose = shard.propose.bind(shard);
    shard.propose = async (proposal, limit, again) => {
      if (limit?.timeoutMs !== undefined && limit.timeoutMs <= 10_000) return await propose(proposal, limit, again);
      proposal.onAttempt(shard.leader);
      return await new Promise(() => {});
    };
    void shard.append(0, { timeoutMs: 3_600_000 });
    await shard.world.run(ROUND_TRIP_MS);
    const startMs = shard.env.now();
    assert.ok((await shard.stream(2_000)).every(Number.isInteger));
    assert.ok(shard.env.now() - startMs < 2 * 2_000 + 3 * ROUND_TRIP_MS, `${shard.env.now() - startMs} ms`);
  });
}

test("an unordered write that waits for a session is rejected by its timeout, its signal, or the close", async () => {
  const shard = new Shard(1, false);
  const abort = new AbortController();
  const limits = [{ timeoutMs: 30 }, { timeoutMs: 0 }, { signal: abort.signal }, { signal: AbortSignal.abort() }, {}];
  const results = Promise.all(limits.map((limit, number) => shard.append(number, limit)));
  abort.abort();
  const ends = ["TIMEOUT", "TIMEOUT", "ABORTED", "ABORTED"].map((code) => `DL_ERR_${code} rejected`);
  assert.deepEqual(await shard.world.until(results), [...ends, 0]);
  const burst = Promise.all(numbers(100).map((number) => shard.append(number)));
  assert.equal(shard.session.close(new OpError("DL_ERR_CLOSED")).length, 1);
  const closed = (await shard.world.until(burst)).filter((end) => end === "DL_ERR_CLOSED rejected").length;
  assert.ok(closed > 0 && closed + shard.applied.length === 101, `${closed}`);
});

test("each write of a batch ends by its own timeout or signal, and closing rejects the unsent ones", async () => {
  const shard = new Shard();
  const [early, late] = [new AbortController(), new AbortController()];
  shard.frozen = "a";
  const limits = [{ timeoutMs: 30 }, { signal: early.signal }, { signal: late.signal }, { timeoutMs: 300 }, {}];
  const results = Promise.all(limits.map((limit, number) => shard.append(number, limit)));
  early.abort();
  await shard.world.run(2 * ROUND_TRIP_MS);
  late.abort();
  shard.leader = "b";
  const ends = ["TIMEOUT rejected", "ABORTED rejected", "CANCELED unknown", "TIMEOUT unknown"];
  assert.deepEqual(await shard.world.until(results), [...ends.map((end) => `DL_ERR_${end}`), 2]);
  const unsent = shard.append(5);
  assert.equal(shard.session.close(new OpError("DL_ERR_CLOSED")).length, 1);
  assert.equal(await unsent, "DL_ERR_CLOSED rejected");
  await shard.world.run(5 * ROUND_TRIP_MS);
  assert.deepEqual(shard.applied, [2, 3, 4]);
});

test("in a lasting overload the excess is rejected early, and the shard keeps its throughput", async () => {
  const shard = new Shard();
  const ends: { result: string; tookMs: number }[] = [];
  // With this weight the window holds 16 writes, so the shard serves 160 per second. It gets 500.
  for (const number of numbers(4_000)) {
    const startMs = shard.env.now();
    const note = (result: string) => number >= 2_000 && ends.push({ result, tookMs: shard.env.now() - startMs });
    shard.session.propose({ bytes: kvAppend("k", "x"), weight: 256 }, { timeoutMs: 2_000 }).then(
      () => note("ok"),
      ({ code, outcome }: OpError) => note(`${code} ${outcome}`),
    );
    await shard.world.run(2);
  }
  await shard.world.run(2_000);
  assert.deepEqual(new Set(ends.map(({ result }) => result)), new Set(["ok", "DL_ERR_SYSTEM_BUSY rejected"]));
  assert.ok(ends.filter(({ result }) => result === "ok").length > 0.9 * 4 * 160);
  assert.ok(ends.every(({ tookMs }) => tookMs < 500));
  assert.ok(shard.shed > 2_000);
});

/** Makes the shard keep the first batch forever, and reject each attempt of the second with `error`. */
async function rejectSecondBatch(shard: Shard, error: OpError): Promise<void> {
  const propose = shard.propose.bind(shard);
  let batches = 0;
  shard.propose = async (proposal, limit, again) => {
    if (++batches > 2) return await propose(proposal, limit, again);
    proposal.onAttempt(shard.leader);
    if (batches === 1) return await new Promise(() => {});
    again(error);
    throw error;
  };
  void shard.append(0);
  await shard.world.run(2 * ROUND_TRIP_MS);
}

test("the writes of a parked batch that end at about the same time all get its outcome", async () => {
  const shard = new Shard();
  await rejectSecondBatch(shard, new OpError("DL_ERR_NOT_LEADER"));
  const results = Promise.all([shard.append(1, { timeoutMs: 900 }), shard.append(2, { timeoutMs: 1_000 })]);
  assert.deepEqual(await shard.world.until(results), ["DL_ERR_NOT_LEADER rejected", "DL_ERR_NOT_LEADER rejected"]);
});

test("a batch that is rejected for overload does not hold up later writes", async () => {
  const byHost = new OpError("DL_ERR_SYSTEM_BUSY", "overloaded", { fields: { reason: "overloaded" } });
  for (const error of [byHost, new BacklogError()]) {
    const shard = new Shard();
    await rejectSecondBatch(shard, error);
    const rejected = shard.append(1);
    await shard.world.run(ROUND_TRIP_MS);
    assert.deepEqual(await shard.world.until(Promise.all([rejected, shard.append(2)])), [
      "DL_ERR_SYSTEM_BUSY rejected",
      0,
    ]);
  }
});
