/**
 * The entry point of a worker thread: loads the application's module, creates its state machines, and passes the host's
 * requests to them. Must not be imported.
 */
import { parentPort, workerData } from "node:worker_threads";
import { createRealEnv } from "../../shared/env/real-env.js";
import { OpError } from "../../shared/errors.js";
import { errorTextWithoutStack, missingStateMachineMethods, type StateMachineWithKind } from "../rsm/index.js";
import { Channel } from "./channel.js";
import { MachineRunner } from "./machine-runner.js";
import type { Answer, SnapshotStreamRequest, StateMachineRequest, StateMachineThreadParams } from "./protocol.js";

type CreateRequest = Extract<StateMachineRequest, { readonly to: "create" }>;

const setup: StateMachineThreadParams = workerData;
const { now } = createRealEnv();

async function loadFactory(): Promise<(...args: readonly unknown[]) => unknown> {
  let factory: unknown;
  try {
    factory = Reflect.get(await import(setup.module), setup.exportName);
  } catch (error) {
    throw invalidApp(`cannot be loaded: ${errorTextWithoutStack(error)}`);
  }
  if (isFunction(factory)) return factory;
  const found = factory === undefined ? "missing" : `a ${typeof factory}`;
  throw invalidApp(`export "${setup.exportName}" is ${found}, expected a function that makes a state machine`);
}

function isFunction(value: unknown): value is (...args: readonly unknown[]) => unknown {
  return typeof value === "function";
}

function invalidApp(what: string): OpError {
  return new OpError("DL_ERR_APP_INVALID", `${setup.module}: ${what}`);
}

function isMachine(made: {
  readonly kind: StateMachineWithKind["kind"];
  readonly machine: unknown;
}): made is StateMachineWithKind {
  return missingStateMachineMethods(made.kind, made.machine).length === 0;
}

function serveMachines(port: NonNullable<typeof parentPort>): void {
  const loading = loadFactory();
  // Ignore a load error here, because every request that creates a state machine reports it.
  loading.catch(() => {});
  const machines = new Map<number, MachineRunner>();
  const create = async ({ machine: id, kind, shardId, replicaId, place }: CreateRequest): Promise<Answer> => {
    const made = { kind, machine: await (await loading)(shardId, replicaId, place) };
    if (!isMachine(made)) {
      throw invalidApp(
        `what it makes has no ${missingStateMachineMethods(kind, made.machine).join(", ")}, as kind "${kind}" must`,
      );
    }
    const machine = new MachineRunner({
      machine: made,
      now,
      ask: (request) => channel.call(request),
      onEntry: (applied) => {
        setup.running[1] = applied;
      },
    });
    machines.set(id, machine);
    return { value: machine.optionalMethods };
  };
  const serve = (request: StateMachineRequest, signal: AbortSignal): Promise<Answer> => {
    if (request.to === "create") return create(request);
    const machine = machines.get(request.machine);
    if (machine === undefined) return Promise.reject(new OpError("DL_ERR_SHARD_CLOSED"));
    if (request.to === "close") machines.delete(request.machine);
    setup.running[0] = request.to === "lookup" || request.to === "hash" ? -request.machine : request.machine;
    const answer = machine.serve(request, signal);
    setup.running[0] = 0;
    return answer;
  };
  const channel = new Channel<SnapshotStreamRequest, StateMachineRequest>({
    post: (messages, transfer) => port.postMessage(messages, transfer),
    serve,
  });
  port.on("message", (messages) => channel.receiveCalls(messages, now));
}

if (parentPort !== null) serveMachines(parentPort);
