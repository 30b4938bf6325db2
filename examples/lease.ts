/** The holder's side of a lock (lock.ts): waits for the lock, and knows how long it may rely on its lease. */
import { isRefusal, type ObjectClient } from "drumline/objects";
import type { Lock } from "./lock.js";

/** The holder relies on only this share of a lease, because its clock and the shard's clock may run differently. */
const TRUSTED_SHARE = 0.9;

export interface Lease {
  /** The fencing token. Send it with every request to the guarded resource. */
  readonly token: number;
  /** How long the lease certainly still lasts; 0 if somebody else may have the lock. */
  remainingMs(): number;
  /** Extends the lease. Rejects with the refusal "lost" if it has expired. */
  renew(): Promise<void>;
  release(): Promise<void>;
}

/** Waits until the lock `key` is free, and acquires it. Waiters are served in no particular order. */
export async function acquireLease(drumline: ObjectClient, key: string, leaseMs: number): Promise<Lease> {
  const lock = drumline.object<typeof Lock>("lock", key);
  for (;;) {
    // A lease counts from the request, because the answer may be delayed, for example by an election.
    let sentMs = performance.now();
    try {
      const token = await lock.acquire(leaseMs);
      let isReleased = false;
      return {
        token,
        remainingMs: () => (isReleased ? 0 : Math.max(0, sentMs + TRUSTED_SHARE * leaseMs - performance.now())),
        async renew() {
          const startMs = performance.now();
          await lock.renew(token, leaseMs);
          sentMs = Math.max(sentMs, startMs);
        },
        async release() {
          isReleased = true;
          await lock.release(token);
        },
      };
    } catch (error) {
      if (!isRefusal(error, "held")) throw error;
    }
    for await (const isHeld of lock.watch("isHeld")) if (!isHeld) break;
  }
}
