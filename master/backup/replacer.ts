/**
 * Replaces a live shard or keyspace with a restored one, on the leading master. Shard 0 records each stage
 * (master/db/state/replacements.ts), so a replacement that has begun ends without its caller, also under another master.
 *
 * Invariant: a replacement begins only while every old and every new shard has a quorum. Otherwise a part of a keyspace
 * could be sealed and stay so, without a successor.
 */
import { type Env, pause } from "../../shared/env/env.js";
import { errorText, OpError } from "../../shared/errors.js";
import type { ShardId } from "../../shared/types/ids.js";
import {
  canMoveName,
  copyShardIdOf,
  describeTenant,
  type MasterCommand,
  type MasterStateView,
  type Replacement,
} from "../db/index.js";
import { callEachShard } from "./keyspace-cut.js";

/** How long one round of calls to the shards may take. The check of the quorums must end within an admin call. */
const ROUND_MS = 4_000;
const ATTEMPT_MS = 1_500;
const RETRY_MS = 500;

/** One call to a replica of a shard. `attempt` counts from 0, so that retries can go to other hosts. */
type ShardCall = (shardId: ShardId, attempt: number, timeoutMs: number) => Promise<void>;

/** The calls to hosts that a replacement needs. */
export interface ReplacementCalls {
  /** Makes a linearizable read, which a sealed shard answers too. */
  readonly confirmQuorum: ShardCall;
  readonly seal: ShardCall;
  /** Lets a restored shard run its timers, messages, effects and `whileLeader`. */
  readonly activate: ShardCall;
  close(): void;
}

/** What the `Replacer` needs from its master. */
export interface ReplacerParts {
  readonly env: Pick<Env, "now" | "timers" | "wallClockMs" | "logger">;
  /** The state of shard 0, or undefined while this master may not act. */
  readonly db: () => MasterStateView | undefined;
  readonly commit: (command: MasterCommand) => Promise<unknown>;
  readonly connect: () => ReplacementCalls;
}

/** Begins replacements, and carries out the stages of all that are unfinished. */
export class Replacer {
  readonly #parts: ReplacerParts;
  readonly #running = new Set<ShardId>();
  readonly #problems = new Map<ShardId, string>();

  constructor(parts: ReplacerParts) {
    this.#parts = parts;
  }

  /** Rejects with DL_ERR_REJECTED unless all these shards of a tenant have a quorum. */
  async checkQuorums(tenant: Pick<Replacement, "name" | "isKeyspace">, shardIds: readonly ShardId[]): Promise<void> {
    const why = await this.#callEach("confirmQuorum", shardIds, "has no quorum, or applies no entries");
    if (why === undefined) return;
    const remedy =
      "start its hosts, or run drumline recover. If no replica can run again, restore with --as, and delete the old one";
    throw new OpError("DL_ERR_REJECTED", `${describeTenant(tenant)} cannot be replaced, because ${why}; ${remedy}`);
  }

  /** Records the replacement in shard 0, which decides it. Rejects if a shard lacks its quorum. */
  async begin(replacement: Omit<Replacement, "stage">, reason: string): Promise<void> {
    const { env, commit } = this.#parts;
    await this.checkQuorums(replacement, [...replacement.oldShardIds, ...replacement.newShardIds]);
    await commit({ kind: "beginReplacement", replacement, reason, atMs: env.wallClockMs() });
    this.settle();
  }

  /** Why the last attempt at this replacement's current stage has failed, if it has. */
  problemOf(replacement: Replacement): string | undefined {
    return this.#problems.get(copyShardIdOf(replacement));
  }

  /** Continues every unfinished replacement. The leader calls this in each cycle of its loop. */
  settle(): void {
    for (const replacement of this.#parts.db()?.replacements.values() ?? []) {
      const copyShardId = copyShardIdOf(replacement);
      if (replacement.stage === "done" || this.#running.has(copyShardId)) continue;
      this.#running.add(copyShardId);
      void this.#run(copyShardId).finally(() => {
        this.#running.delete(copyShardId);
        this.#problems.delete(copyShardId);
      });
    }
  }

  async #run(copyShardId: ShardId): Promise<void> {
    const { env } = this.#parts;
    for (;;) {
      const db = this.#parts.db();
      const replacement = db?.replacements.get(copyShardId);
      if (db === undefined || replacement === undefined || replacement.stage === "done") return;
      const problem = await this.#advance(db, replacement).catch(errorText);
      if (problem === undefined) {
        this.#problems.delete(copyShardId);
        continue;
      }
      if (!this.#problems.has(copyShardId)) {
        env.logger.warn({ replacement: describeTenant(replacement), problem }, "a replacement waits for a shard");
      }
      this.#problems.set(copyShardId, problem);
      await pause(env.timers, RETRY_MS);
    }
  }

  /** Carries out the current stage. Resolves to the reason if a shard has not answered. */
  async #advance(db: MasterStateView, replacement: Replacement): Promise<string | undefined> {
    const { stage, oldShardIds, newShardIds } = replacement;
    let to: "activating" | "done" | "abandoned" = "abandoned";
    let why: string | undefined;
    if (stage === "activating") {
      const existing = newShardIds.filter((shardId) => db.shards.get(shardId)?.tombstone === false);
      [to, why] = ["done", await this.#callEach("activate", existing, "is still paused")];
    } else if (canMoveName(db, replacement)) {
      [to, why] = ["activating", await this.#callEach("seal", oldShardIds, "is not sealed yet")];
    }
    if (why !== undefined) return why;
    const { env, commit } = this.#parts;
    await commit({ kind: "advanceReplacement", copyShardId: copyShardIdOf(replacement), to, atMs: env.wallClockMs() });
    return undefined;
  }

  async #callEach(name: Exclude<keyof ReplacementCalls, "close">, shardIds: readonly ShardId[], failure: string) {
    const calls = this.#parts.connect();
    try {
      const call = (shardId: ShardId, attempt: number) => calls[name](shardId, attempt, ATTEMPT_MS);
      return await callEachShard(this.#parts.env, shardIds, { withinMs: ROUND_MS, failure }, call);
    } finally {
      calls.close();
    }
  }
}
