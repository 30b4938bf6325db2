/** Objects on three simulated hosts, with an effect whose attempts last until the test ends them. */
import assert from "node:assert/strict";
import { isEffect } from "../../../nodehost/objects/state/formats/task.js";
import type { EffectTask } from "../../../nodehost/objects/state/stores/task-store.js";
import { defineObject, type ObjectDefinition } from "../../../shared/objects/define.js";
import type { EffectContext, EffectOptions } from "../../../shared/objects/definition.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import type { ObjectStorage } from "../../../shared/types/storage.js";
import type { VirtualWorld } from "../../kit/virtual-world.js";
import type { SimCluster } from "./sim-cluster.js";
import { SimObjects, shardOf } from "./sim-objects.js";

export interface HeldRun extends EffectContext {
  finish(): void;
}

interface HeldJobOptions extends EffectOptions {
  /** Whether the effect has a `done` handler. Default true. */
  readonly hasDone?: boolean;
}

export class HeldJobs {
  readonly runs: readonly HeldRun[];
  readonly objects: SimObjects;
  readonly cluster: SimCluster;
  readonly world: VirtualWorld;
  readonly shardOf = shardOf;

  private constructor(objects: SimObjects, runs: readonly HeldRun[]) {
    this.objects = objects;
    this.cluster = objects.cluster;
    this.world = objects.cluster.world;
    this.runs = runs;
  }

  static define({ hasDone = true, ...options }: HeldJobOptions): {
    readonly definition: ObjectDefinition;
    readonly runs: HeldRun[];
  } {
    const runs: HeldRun[] = [];
    const done = ({ state }: { state: { log: string[] } }): void => {
      state.log.push("done");
    };
    const definition = defineObject("job", {
      initial: () => ({ log: [] as string[] }),
      commands: {
        go({ start }) {
          start("work");
        },
        stop({ cancel }) {
          cancel("work");
        },
      },
      queries: { log: ({ state }) => state.log },
      effects: {
        work: {
          ...options,
          run: (context) => new Promise<void>((finish) => runs.push({ ...context, finish })),
          ...(hasDone ? { done } : {}),
          failed({ state }, { outcome, code, message }) {
            state.log.push(`${outcome} ${code}: ${message}`);
          },
        },
      },
    });
    return { definition, runs };
  }

  static async open(options: HeldJobOptions, storage: ObjectStorage = "memory"): Promise<HeldJobs> {
    const { definition, runs } = HeldJobs.define(options);
    const objects = await SimObjects.open(1, definition, { storage });
    await objects.cluster.world.when("level 4", () => objects.machines().every(({ level }) => level >= 4));
    return new HeldJobs(objects, runs);
  }

  /** Starts the effect, and waits until it runs. */
  async go(key: string): Promise<void> {
    const count = this.runs.length + 1;
    await this.world.until(this.objects.call(key, "go"));
    await this.begun(count);
  }

  async begun(count: number, withinMs?: number): Promise<void> {
    await this.world.when(`${count} attempts have begun`, () => this.runs.length >= count, withinMs);
  }

  numbers(key: string): number[] {
    return this.runs.filter((run) => run.key === key).map(({ attempt }) => attempt);
  }

  /** The effect as the most advanced replica has it. */
  effectOf(key: string): EffectTask {
    const [machine] = this.objects.machines([shardOf(key)]).sort((a, b) => b.index - a.index);
    const effects = [...(machine?.tasks.all.values() ?? [])].filter(isEffect);
    return effects.find((task) => task.key === key) ?? assert.fail(`${key} has no effect`);
  }

  /** Number of the host that runs the attempt. */
  hostOf(key: string): number {
    return this.effectOf(key).runner - 1;
  }

  /** Stops a host as its process does on SIGTERM. */
  async stop(number: number): Promise<void> {
    await this.world.until(this.objects.stop(number));
  }

  async reopen(number: number): Promise<void> {
    await this.world.until(this.objects.reopen(number));
    await this.world.run(1_000);
  }

  async crashAndReopen(number: number): Promise<void> {
    this.cluster.crash(number);
    await this.reopen(number);
  }

  /** Waits until all work has ended and the replicas are equal, and returns what `done` and `failed` have noted. */
  async end(key: string): Promise<string> {
    await this.objects.settle();
    return String(unwrapAnswer(await this.world.until(this.objects.call(key, "log"))));
  }
}
