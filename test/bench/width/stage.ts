/** What a row of the width benchmark is, and the resources that it uses at one size. */
import { type OpenDeployment, type OpenDeploymentOptions, open } from "../../../deploy/server/index.js";
import type { FeedClient } from "../../../nodehost/objects.js";
import { silentLogger } from "../../../shared/env/env.js";
import { tempDir } from "../../kit/temp.js";
import { removeUnlessCrashed } from "../crashes.js";
import { LONG_TIMEOUT } from "../workload/deployment.js";
import { defineItem, OTHER_TYPES, type Release } from "./app.js";

export type Via = "open" | "grpc" | "http" | "browser" | "react" | "command" | "test" | "host";

/** Does some work, and resolves to the number of units, or also to their duration if it measures that itself. */
export type Round = () => Promise<number | { readonly units: number; readonly tookMs: number }>;

export interface Row {
  /** What is timed, and what the size counts. */
  readonly unit: string;
  readonly by: string;
  /** The smaller size. */
  readonly size: number;
  readonly via: readonly Via[];
  /** The row measures elapsed time, because it waits or has other processes. The others measure CPU time. */
  readonly isElapsed?: boolean;
  /** Exactly this many rounds and no warm-up, because a round is slow or adds to the size. */
  readonly rounds?: number;
  /** The interfaces of one size share their stage. */
  prepare(stage: Stage, size: number, via: Via): Promise<Round>;
}

type Settings = Partial<OpenDeploymentOptions>;

export const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

/** Resolves to `count` when that many concurrent calls have succeeded. */
export async function inParallel(count: number, call: (at: number) => Promise<unknown>): Promise<number> {
  return (await Promise.all(range(count).map(call))).length;
}

export class Stage {
  readonly #interfaceClosers: (() => unknown)[] = [];
  readonly #closers: (() => unknown)[] = [];
  readonly #shared = new Map<string, Promise<unknown>>();

  defer(close: () => unknown): void {
    this.#closers.push(close);
  }

  /** Runs `close` before the next interface is measured. */
  deferToInterface(close: () => unknown): void {
    this.#interfaceClosers.push(close);
  }

  async closeInterface(): Promise<void> {
    for (const close of this.#interfaceClosers.splice(0).reverse()) await close();
  }

  /** Creates the resource of this name at its first use. */
  once<T>(name: string, create: () => Promise<T>): Promise<T> {
    if (!this.#shared.has(name)) this.#shared.set(name, create());
    return this.#shared.get(name) as Promise<T>;
  }

  async directory(): Promise<string> {
    const directory = await tempDir();
    this.defer(() => removeUnlessCrashed(directory));
    return directory;
  }

  /** An embedded deployment that also serves HTTP. Only the first call's settings count. */
  deployment(settings: Settings = {}): Promise<OpenDeployment & FeedClient> {
    return this.once("deployment", async () => {
      const drumline = await this.release({}, settings);
      this.defer(() => drumline.close());
      return drumline;
    });
  }

  /** Gives the deployment other definitions. */
  async release(release: Release, settings: Settings = {}): Promise<OpenDeployment & FeedClient> {
    const options = await this.once("options", async () => ({ data: await this.directory(), ...settings }));
    const objects = [defineItem(release), ...OTHER_TYPES];
    return await open({
      objects,
      reuse: true,
      shards: 4,
      objectsPort: 0,
      logger: silentLogger,
      ...LONG_TIMEOUT,
      ...options,
    });
  }

  async close(): Promise<void> {
    await this.closeInterface();
    for (const close of this.#closers.splice(0).reverse()) await close();
  }
}
