/**
 * Removes a shard's oldest idempotency keys (state/stores/remembered-keys.ts) when their period has ended, or when the
 * host's budget for keys is used up.
 *
 * Every replica enforces the budget of its own host, because a host that leads no shard stores the keys too. Only the
 * runner removes expired keys.
 */
import { LIMITS } from "../../../shared/limits.js";
import { BackgroundJob } from "../admission/background-job.js";
import { canRunInShardState } from "../admission/gate.js";
import { commitEntry, type ReplicaPort, shardTime } from "../ports/replica-port.js";
import type { RunnerElection } from "../releases/runner-election.js";
import { encodeForgetKeysEntry } from "../state/stores/remembered-keys.js";

/** The interval of checks while the shard has keys. Its budget also shrinks when other shards grow. */
const POLL_MS = 10_000;
/** Expired keys are removed once the oldest has been expired for this long, so that one entry removes many. */
const EXPIRY_DELAY_MS = 60_000;
/** A shard above its budget removes this fraction of the budget in addition, so that one entry removes many keys. */
const HEADROOM = 1 / 64;

/** The background job that removes a shard's oldest idempotency keys. */
export class KeyEvictor {
  readonly #replica: ReplicaPort;
  readonly #election: Pick<RunnerElection, "isRunner">;
  readonly job: BackgroundJob;

  constructor(replica: ReplicaPort, election: Pick<RunnerElection, "isRunner">) {
    this.#replica = replica;
    this.#election = election;
    this.job = new BackgroundJob(replica, "old idempotency keys cannot be removed", () => this.#step());
  }

  async #step(): Promise<number | undefined> {
    const replica = this.#replica;
    if (replica.machine.data.keys.bytes === 0) return undefined;
    if (replica.leader() === undefined || !canRunInShardState("upkeep", replica.machine)) return POLL_MS;
    replica.checkReadable();
    const lastNumber = this.#lastToForget();
    if (lastNumber === undefined) return POLL_MS;
    await commitEntry(replica, encodeForgetKeysEntry(lastNumber));
    return 0;
  }

  /** Returns the number of the newest key that the next entry removes, or undefined if no entry is due. */
  #lastToForget(): number | undefined {
    const { machine, budgets } = this.#replica;
    const { keys } = machine.data;
    const knowsTime = this.#election.isRunner && this.#replica.knowsTime();
    const expiredBeforeMs = knowsTime ? shardTime(this.#replica) - LIMITS.objectKeyMs : 0;
    const bytesMax = budgets.keyBytesMax();
    let excessBytes = keys.bytes > bytesMax ? keys.bytes - (1 - HEADROOM) * bytesMax : 0;
    const [first] = keys.oldest(1);
    if (first === undefined || (excessBytes === 0 && first.timeMs >= expiredBeforeMs - EXPIRY_DELAY_MS))
      return undefined;
    let lastNumber = first.number;
    for (const { number, bytes, timeMs } of keys.oldest()) {
      if (excessBytes <= 0 && timeMs >= expiredBeforeMs) break;
      excessBytes -= bytes;
      lastNumber = number;
    }
    return lastNumber;
  }
}
