/**
 * The sending side of the stream benchmark: a host with one on-disk machine whose state is sent repeatedly to new
 * non-voting members on the other host (stream-receiver.ts), and shards on both hosts that handle proposals meanwhile.
 */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { open } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { SnapshotSendEvent } from "../../../nodehost/engine/ports/events.js";
import { NodeHost, noOpSession } from "../../../nodehost/index.js";
import { serveTask } from "./child.js";
import { CountingMachine } from "./machine.js";
import { percentile, secondsSince } from "./report.js";
import { CHUNK_BYTES, fillFile, StateFile } from "./state-file.js";
import type { FromReceiver, ToReceiver } from "./stream-receiver.js";

export interface StreamTask {
  readonly directory: string;
  readonly stateBytes: number;
  readonly repetitions: number;
  /** True: the default limits of a host, with other shards that handle proposals. False: no limits, on idle hosts. */
  readonly neighbours: boolean;
  readonly quietMs: number;
}

export interface StreamResult {
  /** Bytes per second of a bare copy, and of a snapshot until it is stored; one value per repetition. */
  readonly bare: readonly number[];
  readonly streamed: readonly number[];
  /** 99th percentile of the latency of proposals on other shards in ms, without and with a stream. */
  readonly quietP99: readonly number[];
  readonly busyP99: readonly number[];
}

const STREAMED = 1;
const NEIGHBOURS = Array.from({ length: 16 }, (_, i) => 2 + i);
/** Pause between an answer and the next proposal on the same shard. */
const PAUSE_MS = 2;
/** Long enough that a slow machine does not cause timeouts. */
const LONG_TIMEOUT = { timeoutMs: 600_000 };

class Remote {
  readonly #child: ChildProcess;
  #answers: ((message: FromReceiver) => void)[] = [];
  raftAddress = "";
  barePort = 0;

  constructor() {
    this.#child = fork(fileURLToPath(new URL("stream-receiver.js", import.meta.url)));
    this.#child.on("message", (message: FromReceiver) => {
      for (const answer of [...this.#answers]) answer(message);
    });
    this.#child.on("exit", (code) => {
      if (code !== 0) process.exit(1);
    });
  }

  async tell(message: ToReceiver): Promise<void> {
    const done = this.next((answer) => answer.kind === "done");
    this.#child.send(message);
    const answer = await done;
    if (answer.kind !== "done") return;
    this.raftAddress = answer.raftAddress;
    this.barePort = answer.barePort;
  }

  next(wanted: (message: FromReceiver) => boolean): Promise<FromReceiver> {
    return new Promise((resolve) => {
      const listener = (message: FromReceiver): void => {
        if (!wanted(message)) return;
        this.#answers = this.#answers.filter((other) => other !== listener);
        resolve(message);
      };
      this.#answers.push(listener);
    });
  }

  end(): void {
    this.#child.disconnect();
  }
}

/** Measures the time from the beginning of the running stream until the other side has stored all of it. */
class SendWatch {
  #startedMs = 0;
  #stored: (seconds: number) => void = () => {};
  #broken: (error: Error) => void = () => {};

  readonly listeners = {
    snapshotSendStarted: (): void => {
      this.#startedMs = performance.now();
    },
    snapshotSendCompleted: (): void => this.#stored(secondsSince(this.#startedMs)),
    snapshotSendAborted: ({ shardId, to, why }: SnapshotSendEvent): void =>
      this.#broken(new Error(`shard ${shardId}: the snapshot for replica ${to} was not taken: ${why}`)),
  };

  /** Seconds from the first byte until the snapshot is stored. */
  next(): Promise<number> {
    return new Promise((resolve, reject) => {
      this.#stored = resolve;
      this.#broken = reject;
    });
  }
}

class Sender {
  readonly #stateBytes: number;
  readonly #remote: Remote;
  readonly #watch: SendWatch;
  readonly #host: NodeHost;
  #replicaId = 2;

  constructor(stateBytes: number, parts: { remote: Remote; watch: SendWatch; host: NodeHost }) {
    this.#stateBytes = stateBytes;
    this.#remote = parts.remote;
    this.#watch = parts.watch;
    this.#host = parts.host;
  }

  /** Starts the shard whose state is sent, and compacts its log so that a new member needs the state. */
  async begin(directory: string): Promise<void> {
    const make = (): StateFile => new StateFile(directory, this.#stateBytes);
    const config = { shardId: STREAMED, replicaId: 1, snapshotEntries: 0 };
    await this.#host.startOnDiskReplica(new Map([[1, this.#host.raftAddress]]), false, make, config);
    await this.#led(STREAMED);
    await this.#host.syncPropose(noOpSession(STREAMED), new Uint8Array(16), LONG_TIMEOUT);
    await this.#host.syncRequestSnapshot(STREAMED, { compactionOverhead: 0 }, LONG_TIMEOUT);
  }

  async beginNeighbours(): Promise<void> {
    const members = new Map([
      [1, this.#host.raftAddress],
      [2, this.#remote.raftAddress],
    ]);
    for (const shardId of NEIGHBOURS) {
      await this.#host.startConcurrentReplica(members, false, () => new CountingMachine(), { shardId, replicaId: 1 });
    }
    await this.#remote.tell({ kind: "voters", members: [...members], shards: NEIGHBOURS });
    for (const shardId of NEIGHBOURS) await this.#led(shardId);
  }

  async #led(shardId: number): Promise<void> {
    for await (const { leaderId } of this.#host.leaderUpdates(shardId)) if (leaderId !== 0) return;
  }

  /** Bytes per second of one whole stream. Removes the receiving replica afterwards. */
  async stream(): Promise<number> {
    this.#replicaId += 1;
    const member = { shardId: STREAMED, replicaId: this.#replicaId };
    const stored = this.#watch.next();
    const recovered = this.#remote.next(({ kind }) => kind === "recovered");
    await this.#host.syncRequestAddNonVoting(STREAMED, this.#replicaId, this.#remote.raftAddress, 0, LONG_TIMEOUT);
    await this.#remote.tell({ kind: "join", ...member });
    const seconds = await stored;
    await recovered;
    await this.#host.syncRequestDeleteReplica(STREAMED, this.#replicaId, 0, LONG_TIMEOUT);
    await this.#remote.tell({ kind: "drop", ...member });
    return this.#stateBytes / seconds;
  }

  /** Latencies in ms of proposals on all other shards, until `end` resolves. */
  async propose(end: Promise<unknown>): Promise<number[]> {
    const latencies: number[] = [];
    let over = false;
    const command = new Uint8Array(128);
    const loop = async (shardId: number): Promise<void> => {
      while (!over) {
        const startMs = performance.now();
        await this.#host.syncPropose(noOpSession(shardId), command, LONG_TIMEOUT);
        latencies.push(performance.now() - startMs);
        await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
      }
    };
    const loops = NEIGHBOURS.map(loop);
    await end;
    over = true;
    await Promise.all(loops);
    return latencies;
  }
}

/** Copies the same bytes from a file over one TCP connection into a file, which is durable at the end. */
async function bareCopy(path: string, port: number, bytes: number): Promise<number> {
  const file = await open(path, "r");
  const socket = connect(port, "127.0.0.1");
  await once(socket, "connect");
  const startMs = performance.now();
  for (let at = 0; at < bytes;) {
    const chunk = Buffer.allocUnsafe(CHUNK_BYTES);
    const { bytesRead } = await file.read(chunk, 0, CHUNK_BYTES, at);
    if (!socket.write(chunk.subarray(0, bytesRead))) await once(socket, "drain");
    at += bytesRead;
  }
  socket.end();
  await once(socket, "data");
  const rate = bytes / secondsSince(startMs);
  await file.close();
  return rate;
}

async function run(task: StreamTask, progress: (done: number) => void): Promise<StreamResult> {
  const { directory, stateBytes, repetitions, neighbours } = task;
  const remote = new Remote();
  await remote.tell({ kind: "open", directory: join(directory, "receiver"), limited: neighbours });
  const watch = new SendWatch();
  const host = await NodeHost.open({
    raftAddress: "127.0.0.1:0",
    dataDir: join(directory, "sender"),
    listeners: watch.listeners,
    ...(neighbours ? {} : { limits: { snapshotSendBytesPerSecond: 0 } }),
  });
  const sender = new Sender(stateBytes, { remote, watch, host });
  await sender.begin(join(directory, "machine"));
  if (neighbours) await sender.beginNeighbours();
  const result = { bare: [] as number[], streamed: [] as number[], quietP99: [] as number[], busyP99: [] as number[] };
  const bareFile = join(directory, "bare-source");
  if (!neighbours) await makeFile(bareFile, stateBytes);
  for (let i = 0; i < repetitions; i++) {
    if (neighbours) {
      const quiet = new Promise((resolve) => setTimeout(resolve, task.quietMs));
      result.quietP99.push(percentile(await sender.propose(quiet), 0.99));
      const stream = sender.stream();
      result.busyP99.push(percentile(await sender.propose(stream), 0.99));
      result.streamed.push(await stream);
    } else {
      result.bare.push(await bareCopy(bareFile, remote.barePort, stateBytes));
      result.streamed.push(await sender.stream());
    }
    progress((i + 1) / repetitions);
  }
  await host.close();
  await remote.tell({ kind: "close" });
  remote.end();
  return result;
}

async function makeFile(path: string, bytes: number): Promise<void> {
  const file = await open(path, "a+");
  await fillFile(file, bytes);
  await file.close();
}

await serveTask(run);
