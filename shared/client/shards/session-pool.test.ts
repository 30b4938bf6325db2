/** SessionPool in virtual time, against the real session table behind a network that loses and delays messages. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SessionTable } from "../../../nodehost/rsm/session-table.js";
import { VirtualWorld } from "../../../test/kit/virtual-world.js";
import { seedsOf } from "../../../test/kit/volume.js";
import { type Env, pause, silentLogger } from "../../env/env.js";
import { isOpError, OpError } from "../../errors.js";
import { SERIES_ID_CLOSE_SESSION, SERIES_ID_OPEN_SESSION, type SessionState } from "../../types/session.js";
import type { ProposeAnswer } from "../hosts/host-client.js";
import { POOL_SESSIONS_MAX, SessionPool } from "./session-pool.js";
import type { SessionCalls, SessionProposal } from "./shard-session.js";

const ATTEMPT_MS = 100;

/** A shard whose commands are numbers, and whose result for a command is that number. */
class Shard implements SessionCalls {
  readonly world: VirtualWorld;
  readonly env: Env;
  readonly pool: SessionPool;
  readonly table = new SessionTable({ resultsMayBeLost: true });
  readonly applied: number[] = [];
  /** The probability of each kind of fault. */
  faultRate = 0;
  #index = 0;

  constructor(seed = 1) {
    this.world = new VirtualWorld(seed);
    this.env = this.world.hostEnv(silentLogger).env;
    this.pool = new SessionPool(1, this, this.env);
  }

  /** Resolves to the result, or to the code and outcome of the error. */
  send(command: number, timeoutMs = 10_000, signal?: AbortSignal): Promise<number | string> {
    return this.pool.propose(Buffer.from(`${command}`), timeoutMs, signal).then(
      ({ value }) => value,
      (error: unknown) => (isOpError(error) ? `${error.code} ${error.outcome}` : Promise.reject(error)),
    );
  }

  expire(clientId: string): void {
    this.table.begin({ clientId, seriesId: SERIES_ID_CLOSE_SESSION, respondedTo: 0 }, ++this.#index);
  }

  async open(): Promise<SessionState> {
    await pause(this.env.timers, ATTEMPT_MS);
    if (this.#isFault()) throw new OpError("DL_ERR_TIMEOUT");
    const index = ++this.#index;
    const clientId = index.toString(16).padStart(16, "0");
    this.table.begin({ clientId, seriesId: SERIES_ID_OPEN_SESSION, respondedTo: 0 }, index);
    return { shardId: 1, clientId, seriesId: index + 1, respondedTo: index };
  }

  async propose(...[proposal, limit, again]: Parameters<SessionCalls["propose"]>): Promise<ProposeAnswer> {
    const endMs = this.env.now() + (limit?.timeoutMs ?? 0);
    for (;;) {
      await pause(this.env.timers, ATTEMPT_MS);
      const answer = this.#attempt(proposal);
      if (!(answer instanceof OpError)) return answer;
      if (!again(answer) || this.env.now() >= endMs) throw answer;
    }
  }

  async close(): Promise<void> {}

  #attempt(proposal: SessionProposal): ProposeAnswer | OpError {
    if (this.#isFault()) this.expire(proposal.session.clientId);
    if (this.#isFault()) return new OpError("DL_ERR_NOT_LEADER");
    if (this.#isFault()) {
      // The entry arrives after the client has given up on this attempt.
      this.env.timers.after(this.env.random.int(10 * ATTEMPT_MS), () => this.#apply(proposal));
      return new OpError("DL_ERR_TIMEOUT");
    }
    const answer = this.#apply(proposal);
    return this.#isFault() ? new OpError("DL_ERR_TIMEOUT") : answer;
  }

  #apply({ session, command }: SessionProposal): ProposeAnswer | OpError {
    const index = ++this.#index;
    const verdict = this.table.begin(session, index);
    if (verdict.kind === "refused") return new OpError(verdict.code);
    const value = verdict.kind === "answered" ? verdict.result.value : Number(String(command));
    if (verdict.kind === "apply") {
      this.applied.push(value);
      this.table.record(session, this.#isFault() ? undefined : { value });
    }
    return { value, index, data: new Uint8Array(0) };
  }

  #isFault(): boolean {
    return this.env.random.next() < this.faultRate;
  }
}

const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

test("with 64 callers and faults, each command is applied as often as its outcome says", async () => {
  const outcomes = new Set<string>();
  for (const seed of seedsOf(5, 200)) {
    const shard = new Shard(seed);
    shard.faultRate = 0.15;
    const results = new Map<number, number | string>();
    const caller = async (first: number): Promise<void> => {
      for (let command = first; command < 1_000; command += 64)
        results.set(command, await shard.send(command, 200 + shard.env.random.int(1_000)));
    };
    await shard.world.until(Promise.all(numbers(64).map(caller)));
    await shard.world.run(10 * ATTEMPT_MS);
    assert.equal(new Set(shard.applied).size, shard.applied.length, `seed ${seed}: a command was applied twice`);
    for (const [command, result] of results) {
      const what = `seed ${seed}: command ${command} ended with ${result}`;
      if (typeof result === "number") assert.equal(result, command, what);
      else outcomes.add(result);
      if (String(result).endsWith("unknown")) continue;
      assert.equal(shard.applied.includes(command), !String(result).endsWith("rejected"), what);
    }
    assert.ok(shard.table.size <= POOL_SESSIONS_MAX);
  }
  for (const outcome of ["SESSION_NOT_FOUND unknown", "SESSION_RESULT_LOST applied", "TIMEOUT rejected"])
    assert.ok(outcomes.has(`DL_ERR_${outcome}`), outcome);
});

test("sessions are opened on demand up to the limit, and expired ones are replaced without an error", async () => {
  const shard = new Shard();
  for (const command of numbers(3)) await shard.world.until(shard.send(command));
  assert.equal(shard.table.size, 1);
  const burst = () => shard.world.until(Promise.all(numbers(100).map((command) => shard.send(command))));
  assert.deepEqual(await burst(), numbers(100));
  assert.equal(shard.table.size, POOL_SESSIONS_MAX);
  for (const { clientId } of [...shard.table.list()]) shard.expire(clientId);
  assert.deepEqual(await burst(), numbers(100));
  assert.equal(shard.table.size, POOL_SESSIONS_MAX);
});

test("a proposal that waits for a session is rejected by its timeout, its signal, or the close of the pool", async () => {
  const shard = new Shard();
  const busy = () => Promise.all(numbers(POOL_SESSIONS_MAX).map((command) => shard.send(command)));
  const first = busy();
  const abort = new AbortController();
  const waiting = [shard.send(100, ATTEMPT_MS), shard.send(101, 10_000, abort.signal), shard.send(102)];
  abort.abort();
  const ends = await shard.world.until(Promise.all(waiting));
  assert.deepEqual(ends, ["DL_ERR_SYSTEM_BUSY rejected", "DL_ERR_ABORTED rejected", 102]);
  await first;

  const second = busy();
  const unsent = shard.send(103);
  assert.equal(shard.pool.close(new OpError("DL_ERR_CLOSED")).length, POOL_SESSIONS_MAX);
  assert.equal(await unsent, "DL_ERR_CLOSED rejected");
  await shard.world.until(second);
  assert.deepEqual(
    shard.applied.filter((command) => command >= 100),
    [102],
  );
});

test("under overload, a command is sent only if it has time to finish", async () => {
  const shard = new Shard();
  const tookMs: number[] = [];
  const calls: Promise<unknown>[] = [];
  const timeoutMs = 2_000;
  // A command takes 300 ms, so the pool serves 107 per second. It gets 250.
  shard.propose = async (...call) => {
    await pause(shard.env.timers, 2 * ATTEMPT_MS);
    return await Shard.prototype.propose.apply(shard, call);
  };
  for (let command = 0; command < 1_000; command++) {
    const startMs = shard.env.now();
    const note = (end: number | string) => end === command && tookMs.push(shard.env.now() - startMs);
    calls.push(shard.send(command, timeoutMs).then(note));
    await shard.world.run(4);
  }
  await shard.world.until(Promise.all(calls));
  assert.ok(tookMs.length > 550 && tookMs.length < 1_000, `${tookMs.length}`);
  assert.ok(Math.max(...tookMs) <= timeoutMs, `${Math.max(...tookMs)}`);
});
