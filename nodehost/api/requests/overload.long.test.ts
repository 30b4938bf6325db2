/**
 * Simulates overload in virtual time, with the real queues of clients and the real window and turns of a host. The
 * host's event loop is a model: a call costs CPU time when it starts, and is answered after a fixed latency.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { HostCallQueue } from "../../../shared/client/hosts/call-queue.js";
import type { QueuedCall } from "../../../shared/client/hosts/shard-call-queue.js";
import type { Random } from "../../../shared/env/env.js";
import { volume } from "../../../test/kit/volume.js";
import {
  CALL_START_BUDGET_MS,
  CallStartScheduler,
  CONSECUTIVE_CALLS_PER_STREAM,
} from "../../grpc/call-start-scheduler.js";
import { CallWindow } from "../../grpc/call-window.js";
import { seededRandom } from "../../testkit/seeded-random.js";

const TIMEOUT_MS = 500;
const WARM_MS = 2_000;
const END_MS = 5_000;
/** This shard has no quorum, so the host never answers its calls. */
const STUCK = 0;

interface Call extends QueuedCall {
  readonly client: Client;
  startedMs: number;
}

interface Client {
  readonly queue: HostCallQueue<Call>;
  /** Sent, and not started by the host yet. */
  readonly sent: Call[];
  isPaused: boolean;
  granted: number;
  answered: number;
}

class World {
  readonly clients: Client[];
  /** Commands that the host can answer in a millisecond. */
  readonly capacity: number;
  readonly batch: number;
  refusedUpFront = 0;
  refusedLater = 0;
  readonly #random: Random;
  readonly #shards: number;
  readonly #latencyMs: number;
  readonly #window = new CallWindow();
  readonly #soon: (() => void)[] = [];
  readonly #turns = new CallStartScheduler(
    () => this.#nowMs,
    (call) => void this.#soon.push(call),
  );
  readonly #running: { readonly call: Call; readonly dueMs: number }[] = [];
  #adding: Call | undefined;
  #nowMs = 0;

  constructor(seed: number) {
    const random = seededRandom(seed);
    this.#random = random;
    this.batch = 2 ** random.int(7);
    this.capacity = this.batch * (3 + random.int(3)) + 5;
    this.#shards = 1 + random.int(8);
    this.#latencyMs = 1 + random.int(15);
    this.clients = Array.from({ length: 1 + random.int(6) }, () => {
      const queue = new HostCallQueue<Call>(
        (call) => this.#send(call),
        (call) => this.#refuse(call),
      );
      return { queue, sent: [], isPaused: false, granted: 0, answered: 0 };
    });
    this.#answer();
    if (seed % 2 === 0) for (let i = 0; i < 2_000; i++) this.#ask(STUCK, 0);
  }

  /** `load` is the rate of arrivals, as a multiple of the capacity. */
  run(load: number): void {
    for (let dueMs = 0; this.#nowMs < END_MS; this.#nowMs += 0.1) {
      for (; dueMs <= this.#nowMs; dueMs += this.batch / (load * this.capacity)) {
        this.#ask(1 + this.#random.int(this.#shards), dueMs);
      }
      const beganMs = this.#nowMs;
      for (const call of this.#soon.splice(0)) call();
      for (const client of this.clients) if (!client.isPaused) this.#start(client);
      assert.ok(
        this.#nowMs - beganMs <= CALL_START_BUDGET_MS + (CONSECUTIVE_CALLS_PER_STREAM + 1) / this.capacity,
        "Raft waits for too many calls",
      );
      this.#answer();
    }
  }

  #ask(shardId: number, askedMs: number): void {
    const client = this.clients[this.#random.int(this.clients.length)] ?? assert.fail();
    const weight = this.batch;
    this.#adding = {
      client,
      shardId,
      askedMs,
      timeoutMs: TIMEOUT_MS,
      bytes: 1,
      weight,
      isSettled: false,
      startedMs: 0,
    };
    client.queue.add(this.#adding);
    this.#adding = undefined;
  }

  #send(call: Call): void {
    const { queue, granted, sent } = call.client;
    assert.ok(queue.open - call.weight < granted, "a call is sent without credit");
    if (call.shardId !== STUCK) sent.push(call);
  }

  #refuse(call: Call): void {
    if (call.shardId === STUCK || this.#nowMs < WARM_MS) return;
    if (call === this.#adding) this.refusedUpFront += 1;
    else this.refusedLater += 1;
  }

  #start(client: Client): void {
    client.isPaused = true;
    this.#turns.run(() => {
      const startedMs = this.#nowMs;
      for (const call of client.sent.splice(0, CONSECUTIVE_CALLS_PER_STREAM / this.batch)) {
        call.startedMs = startedMs;
        this.#nowMs += this.batch / this.capacity;
        this.#running.push({ call, dueMs: this.#nowMs + this.#latencyMs });
      }
      client.isPaused = client.sent.length > 0;
      return client.isPaused;
    });
  }

  #answer(): void {
    const nowMs = this.#nowMs;
    for (let next = this.#running[0]; next !== undefined && next.dueMs <= nowMs; next = this.#running[0]) {
      const { call } = next;
      this.#running.shift();
      this.#window.onAnswer(nowMs - call.startedMs, nowMs, this.batch);
      call.client.queue.answered(call);
      if (nowMs >= WARM_MS && nowMs - call.askedMs <= TIMEOUT_MS) call.client.answered += this.batch;
    }
    this.#window.measure(nowMs);
    for (const client of this.clients) {
      client.granted = this.#window.share(this.clients.length);
      client.queue.grant(client.granted, Number.POSITIVE_INFINITY, nowMs);
    }
  }
}

for (let seed = 1; seed <= volume(12, 300); seed++) {
  test(`seed ${seed}: an overloaded host answers in time at its full rate, and every client gets its part`, () => {
    const world = new World(seed);
    world.run([1.5, 3, 10][seed % 3] ?? 0);
    const parts = world.clients.map(({ answered }) => answered / (world.capacity * (END_MS - WARM_MS)));
    assert.ok(parts.reduce((sum, part) => sum + part) >= 0.9, `answered in time: ${parts}`);
    assert.ok(Math.min(...parts) >= 0.7 / parts.length, `parts of the clients: ${parts}`);
    assert.ok(world.refusedUpFront > world.refusedLater / 2, "refused calls wait first, and fill the client's memory");
  });

  test(`seed ${seed}: nothing is refused below the capacity`, () => {
    const world = new World(seed);
    world.run(0.8);
    assert.equal(world.refusedUpFront + world.refusedLater, 0);
  });
}
