/**
 * The worker threads of one module, and the state machines in them. Each new state machine gets a new thread until the
 * maximum number of threads is reached. After that, a new state machine joins the thread with the fewest state
 * machines. A thread ends when its last state machine leaves.
 *
 * If a thread dies, the host continues. Each state machine of the thread then either fails, as if it had thrown, or is
 * only "lost", which means that its replica starts again. Which ones fail depends on what was running:
 * - An update, or any other call that is not a read: that state machine fails, and the others are lost. Restarting the
 *   culprit of an update would not help, because it would apply the same entry again, and kill one thread after
 *   another.
 * - A read (`lookup` or `getHash`): no state machine fails. The caller of a lookup gets the error.
 * - Anything else, for example a timer or the code after an `await`: the culprit is unknown, so all state machines with
 *   an open request fail. If no request is open, all state machines of the thread fail.
 */
import { Worker } from "node:worker_threads";
import { OpError } from "../../shared/errors.js";
import { MachineLost } from "../rsm/index.js";
import { Channel } from "./channel.js";
import type { Answer, SnapshotStreamRequest, StateMachineRequest } from "./protocol.js";
import type { SnapshotEndpoint } from "./snapshot-endpoint.js";

/** The options of a `StateMachineThreadPool`. */
export interface ThreadPoolOptions {
  /** See StateMachineThreadParams. */
  readonly module: string;
  readonly exportName: string;
  readonly threadsMax: number;
  /** Heap size of each thread, in MiB. Default: Node's. */
  readonly heapMiB: number | undefined;
}

/** The worker threads that run the state machines of one module. It chooses the thread for each new state machine. */
export class StateMachineThreadPool {
  readonly #options: ThreadPoolOptions;
  readonly #threads = new Set<StateMachineThread>();

  constructor(options: ThreadPoolOptions) {
    this.#options = options;
  }

  /** Number of running threads. */
  get size(): number {
    return this.#threads.size;
  }

  /** Returns the thread for the next state machine. The caller must call the thread's `enter` immediately. */
  choose(): StateMachineThread {
    const [emptiest] = [...this.#threads].sort((a, b) => a.size - b.size);
    if (emptiest !== undefined && this.#threads.size >= this.#options.threadsMax) return emptiest;
    const thread = new StateMachineThread(this.#options, () => this.#threads.delete(thread));
    this.#threads.add(thread);
    return thread;
  }
}

/** The host's handle of one worker thread, which runs one or more state machines. */
export class StateMachineThread {
  readonly #worker: Worker;
  readonly #channel: Channel<StateMachineRequest, SnapshotStreamRequest>;
  /** Shared with the thread, and readable after it has died; see `StateMachineThreadParams.running`. */
  readonly #running = new Int32Array(new SharedArrayBuffer(2 * Int32Array.BYTES_PER_ELEMENT));
  /** Maps the number of each state machine in this thread to the callback that runs if that state machine is lost. */
  readonly #machines = new Map<number, () => void>();
  readonly #streams = new Map<number, SnapshotEndpoint>();
  readonly #onEnd: () => void;
  #ids = 0;
  #calls = 0;
  #ended = false;

  constructor(options: ThreadPoolOptions, onEnd: () => void) {
    const { module, exportName, heapMiB } = options;
    this.#onEnd = onEnd;
    this.#worker = new Worker(new URL("./machine-thread.js", import.meta.url), {
      workerData: { module, exportName, running: this.#running },
      resourceLimits: heapMiB === undefined ? {} : { maxOldGenerationSizeMb: heapMiB },
    });
    this.#channel = new Channel({
      post: (messages, transfer) => this.#worker.postMessage(messages, transfer),
      serve: (request) => this.#serve(request),
    });
    this.#worker.on("message", (messages) => {
      for (const message of messages) this.#channel.receive(message);
    });
    this.#worker.on("error", (error) => this.#died(error));
    this.#worker.on("exit", (code) => this.#died(new Error(`the machine's thread ended with code ${code}`)));
  }

  get ended(): boolean {
    return this.#ended;
  }

  /**
   * If this state machine has crashed the thread, returns how many entries of its last batch it had applied. Otherwise
   * returns 0.
   */
  appliedAtEnd(machine: number): number {
    const [running, applied = 0] = this.#running;
    return this.#ended && running === machine ? applied : 0;
  }

  /** Number of state machines in this thread. */
  get size(): number {
    return this.#machines.size;
  }

  /** Adds a state machine and returns its number. */
  enter(onLost: () => void): number {
    this.#ids += 1;
    this.#machines.set(this.#ids, onLost);
    return this.#ids;
  }

  /** Removes a state machine. If it is the last one, terminates the thread and waits for its exit. */
  async leave(machine: number): Promise<void> {
    this.#machines.delete(machine);
    if (this.#machines.size > 0 || this.#ended) return;
    this.#ended = true;
    this.#onEnd();
    // Fail the open calls, because lookups may still be running.
    this.#channel.end(() => new OpError("DL_ERR_SHARD_CLOSED", undefined, { outcome: "rejected" }));
    await this.#worker.terminate();
  }

  /** Sends a request to the thread. The thread keeps the process alive only while a call is open. */
  async call(request: StateMachineRequest, signal?: AbortSignal, canWait = false): Promise<Answer> {
    if (this.#calls === 0) this.#worker.ref();
    this.#calls += 1;
    try {
      return await this.#channel.call(request, signal, canWait);
    } finally {
      this.#calls -= 1;
      // Do not unref a thread that is being terminated: `leave` waits for its exit, and the process must stay alive
      // until then.
      if (this.#calls === 0 && !this.#ended) this.#worker.unref();
    }
  }

  /** Registers the host's end of a stream while `work` runs, and passes the stream's number to `work`. */
  async withStream<T>(stream: SnapshotEndpoint, work: (id: number) => Promise<T>): Promise<T> {
    this.#ids += 1;
    const id = this.#ids;
    this.#streams.set(id, stream);
    try {
      return await work(id);
    } finally {
      this.#streams.delete(id);
    }
  }

  async #serve(request: SnapshotStreamRequest): Promise<Answer> {
    const stream = this.#streams.get(request.stream);
    if (stream === undefined) throw new OpError("DL_ERR_CANCELED", "this snapshot is saved or recovered already");
    return stream.serve(request);
  }

  #died(error: unknown): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#onEnd();
    const failed = this.#failed();
    const [running = 0] = this.#running;
    const isRead = ({ machine, to }: StateMachineRequest): boolean => to === "lookup" && machine === -running;
    this.#channel.end((request) => {
      return failed.has(request.machine) || isRead(request) ? error : new MachineLost();
    });
    for (const [machine, onLost] of this.#machines) if (!failed.has(machine)) onLost();
  }

  /**
   * Returns the state machines that are blamed for the thread's death:
   * - If a state machine's code was running, that state machine. But if it was only serving a read (its number in
   *   `#running` is negated), none is blamed.
   * - Otherwise, the state machines with open requests, or all state machines if no request is open.
   */
  #failed(): ReadonlySet<number> {
    const [running = 0] = this.#running;
    if (running !== 0) return new Set(running > 0 ? [running] : []);
    const asked = this.#channel.openRequests().map(({ machine }) => machine);
    return new Set(asked.length > 0 ? asked : this.#machines.keys());
  }
}
