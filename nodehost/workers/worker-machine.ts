/**
 * Runs state machines in worker threads, so that long computations do not block the host. `workerMachine` returns a
 * factory that can be used wherever the state machine's own factory could.
 */
import { availableParallelism } from "node:os";
import { OpError } from "../../shared/errors.js";
import { invalidConfig } from "../../shared/input/arguments.js";
import { NUMBER, OptionTable, oneOf, STRING } from "../../shared/input/option-table.js";
import type {
  ConcurrentStateMachineFactory,
  OnDiskStateMachineFactory,
  StateMachineFactory,
  StateMachineWithKind,
} from "../rsm/index.js";
import { MachineProxy } from "./machine-proxy.js";
import { StateMachineThreadPool } from "./threads.js";

const OPTIONS = new OptionTable<WorkerMachineOptions>(
  { kind: oneOf("memory", "concurrent", "onDisk"), exportName: STRING, threads: NUMBER, heapMiB: NUMBER },
  { error: invalidConfig },
);

/** How state machines run in worker threads. */
export interface WorkerMachineOptions<Kind extends StateMachineWithKind["kind"] = StateMachineWithKind["kind"]> {
  /** Kind of machine that the factory makes: StateMachine (default), ConcurrentStateMachine or OnDiskStateMachine. */
  readonly kind?: Kind;
  /** Name of the exported factory in the module. Default "create". */
  readonly exportName?: string;
  /**
   * Maximum number of threads, shared by all state machines. Default: one less than the number of cores, at least one.
   */
  readonly threads?: number;
  /**
   * Heap size of each thread, in MiB. Default: Node's. A state machine that exceeds this size crashes its thread, not
   * the host. In a process with `--max-old-space-size`, every thread gets the size from that flag instead.
   */
  readonly heapMiB?: number;
}

const NO_PLACE = { dataDir: "" };

/**
 * Returns a factory of state machines that run in worker threads. `module` exports the factory that makes the state
 * machines inside those threads. That factory has the same contract as in the host's main thread. Queries and their
 * answers are cloned. Call `workerMachine` once per module, because each returned factory has threads of its own.
 * Throws DL_ERR_INVALID_CONFIG. Starting a replica fails with DL_ERR_APP_INVALID if the module cannot be loaded or has
 * no such factory.
 */
export function workerMachine(module: URL, options?: WorkerMachineOptions<"memory">): StateMachineFactory;
export function workerMachine(
  module: URL,
  options: WorkerMachineOptions<"concurrent"> & { readonly kind: "concurrent" },
): ConcurrentStateMachineFactory;
export function workerMachine(
  module: URL,
  options: WorkerMachineOptions<"onDisk"> & { readonly kind: "onDisk" },
): OnDiskStateMachineFactory;
export function workerMachine(
  module: URL,
  options: WorkerMachineOptions = {},
): StateMachineFactory | ConcurrentStateMachineFactory | OnDiskStateMachineFactory {
  OPTIONS.check("workerMachine", options);
  const { kind = "memory", exportName = "create", threads = Math.max(availableParallelism() - 1, 1) } = options;
  checkCount("threads", threads);
  if (options.heapMiB !== undefined) checkCount("heapMiB", options.heapMiB);
  if (options.heapMiB !== undefined) warnIfOverridden();
  const pool = new StateMachineThreadPool({
    module: module.href,
    exportName,
    threadsMax: threads,
    heapMiB: options.heapMiB,
  });
  const create = (shardId: number, replicaId: number, place = NO_PLACE): Promise<MachineProxy> =>
    MachineProxy.create(pool, { kind, shardId, replicaId, place });
  const memory: StateMachineFactory = async (shardId, replicaId) => (await create(shardId, replicaId)).memory();
  const concurrent: ConcurrentStateMachineFactory = async (shardId, replicaId) =>
    (await create(shardId, replicaId)).concurrent();
  const onDisk: OnDiskStateMachineFactory = async (shardId, replicaId, place) =>
    (await create(shardId, replicaId, place)).onDisk();
  return { memory, concurrent, onDisk }[kind];
}

/**
 * Warns if `--max-old-space-size` is set. V8's flags apply to all threads of a process, and override the limits of a
 * worker.
 */
function warnIfOverridden(): void {
  if (!/--max[-_]old[-_]space[-_]size/.test(`${process.execArgv} ${process.env["NODE_OPTIONS"]}`)) return;
  const text = "workerMachine ignores heapMiB, because --max-old-space-size sets the heap of every thread";
  process.emitWarning(text, "DrumlineWarning");
}

function checkCount(name: string, value: number): void {
  if (Number.isSafeInteger(value) && value >= 1) return;
  throw new OpError("DL_ERR_INVALID_CONFIG", `${name} is ${value}, expected an integer from 1 on`);
}
