/** Runs one seed: draws its options, runs its world with faults, then checks that it recovers. Never throws. */
import { errorText } from "../../../shared/errors.js";
import { addFaults, type Fault, JOINT_EVENTS, type JointEvent } from "./fault-counts.js";
import { Liveness } from "./liveness.js";
import { type CoreFactory, Violation, type World } from "./model.js";
import { drawOptions, type SimOptions } from "./options.js";
import { QuiescencePhase } from "./quiescence.js";
import type { TraceSink } from "./trace.js";
import { SimulatedWorld } from "./world.js";

export interface RunRequest {
  readonly seed: number;
  readonly steps: number;
  readonly createCore: CoreFactory;
  /** Replaces drawn options, to examine one seed. `seed` in here changes the schedule but not the drawn options. */
  readonly overrides?: Partial<SimOptions>;
  /** Observes the run; the returned sink receives every event. */
  readonly observe?: (world: World) => TraceSink;
}

export interface RunResult {
  readonly seed: number;
  readonly ok: boolean;
  readonly steps: number;
  readonly virtualMs: number;
  readonly hash: string;
  /** Counts of what the run did, which reveal a simulator that tests nothing. */
  readonly coverage: Coverage;
  /** Id of the invariant that failed, "" if ok. */
  readonly invariant: string;
  /** Description of the failure, "" if ok. report.ts adds the details. */
  readonly why: string;
}

export interface Coverage {
  readonly elections: number;
  readonly committed: number;
  readonly acked: number;
  readonly reads: number;
  readonly snapshots: number;
  readonly changes: number;
  readonly crashes: number;
  readonly rests: number;
  readonly installs: number;
  readonly witnessCommits: number;
  readonly witnessInstalls: number;
  readonly transfers: number;
  readonly aborts: number;
  readonly promoted: number;
  readonly promotionsGivenUp: number;
  readonly stranded: number;
  readonly sessions: number;
  readonly sessionRepeats: number;
  readonly sessionRefusals: number;
  readonly faults: ReadonlyMap<Fault, number>;
  readonly joint: ReadonlyMap<JointEvent, number>;
}

/** Adds the counts of two runs. */
export function addCoverage(a: Coverage, b: Coverage): Coverage {
  return {
    elections: a.elections + b.elections,
    committed: a.committed + b.committed,
    acked: a.acked + b.acked,
    reads: a.reads + b.reads,
    snapshots: a.snapshots + b.snapshots,
    changes: a.changes + b.changes,
    crashes: a.crashes + b.crashes,
    rests: a.rests + b.rests,
    installs: a.installs + b.installs,
    witnessCommits: a.witnessCommits + b.witnessCommits,
    witnessInstalls: a.witnessInstalls + b.witnessInstalls,
    transfers: a.transfers + b.transfers,
    aborts: a.aborts + b.aborts,
    promoted: a.promoted + b.promoted,
    promotionsGivenUp: a.promotionsGivenUp + b.promotionsGivenUp,
    stranded: a.stranded + b.stranded,
    sessions: a.sessions + b.sessions,
    sessionRepeats: a.sessionRepeats + b.sessionRepeats,
    sessionRefusals: a.sessionRefusals + b.sessionRefusals,
    faults: addFaults(a.faults, b.faults),
    joint: new Map(JOINT_EVENTS.map((event) => [event, (a.joint.get(event) ?? 0) + (b.joint.get(event) ?? 0)])),
  };
}

export function coverageText(coverage: Coverage): string {
  const { faults, joint, ...numbers } = coverage;
  return [...Object.entries(numbers), ...faults, ...joint].map(([name, value]) => `${name} ${value}`).join(", ");
}

export async function runSeed(request: RunRequest): Promise<RunResult> {
  const { seed, steps, createCore, observe } = request;
  const options = { ...drawOptions(seed, steps), ...request.overrides };
  let world: SimulatedWorld | undefined;
  let failure: unknown;
  try {
    world = new SimulatedWorld({ options, createCore, observe });
    world.begin();
    if (world.stirred) await world.settle();
    while (world.steps < steps && world.step()) if (world.stirred) await world.settle();
    await new Liveness(world).run();
    await new QuiescencePhase(world).run();
  } catch (error) {
    failure = error;
  }
  const invariant = failure === undefined ? "" : failure instanceof Violation ? failure.invariant : "crash";
  return {
    seed,
    ok: failure === undefined,
    steps: world?.steps ?? 0,
    virtualMs: world?.now ?? 0,
    hash: world?.trace.hash ?? "",
    coverage: coverageOf(world),
    invariant,
    why: failure === undefined ? "" : failure instanceof Violation ? failure.message : stackOf(failure),
  };
}

/** Counts of what a world did so far; all zero without a world. */
export function coverageOf(world: SimulatedWorld | undefined): Coverage {
  const ledger = world?.ledger;
  return {
    elections: ledger?.leaders.size ?? 0,
    committed: ledger?.commit ?? 0,
    acked: ledger?.ackedCount ?? 0,
    reads: ledger?.readCount ?? 0,
    snapshots: ledger?.snapshotCount ?? 0,
    changes: ledger?.membershipAt.size ?? 0,
    crashes: ledger?.crashes ?? 0,
    rests: ledger?.rests ?? 0,
    installs: ledger?.installs ?? 0,
    witnessCommits: ledger?.witnessCommits ?? 0,
    witnessInstalls: ledger?.witnessInstalls ?? 0,
    transfers: ledger?.transfersDone ?? 0,
    aborts: ledger?.transfersAborted ?? 0,
    promoted: ledger?.promoted ?? 0,
    promotionsGivenUp: ledger?.promotionsGivenUp ?? 0,
    stranded: ledger?.stranded ?? 0,
    sessions: ledger?.sessions ?? 0,
    sessionRepeats: ledger?.sessionRepeats ?? 0,
    sessionRefusals: ledger?.sessionRefusals ?? 0,
    faults: ledger?.faults.counts ?? new Map(),
    joint: ledger?.joint ?? new Map(),
  };
}

function stackOf(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : errorText(error);
}
