/**
 * Checks the `retain` of a state machine. The check does not know the keys of a state, but it sees those about which the
 * method asks. So a second call shows what the first one has kept.
 */
import { crc32 } from "../../shared/codec/crc32.js";
import { NEVER_ABORTED_SIGNAL, type StateMachineTestDriver } from "../rsm/machine-driver.js";

/** What `findRetainProblem` needs from `checkStateMachine`. */
export interface RetainCheckOptions {
  /** Returns a new replica that has recovered the state of `from`, or the state after all commands. */
  readonly recover: (from?: StateMachineTestDriver) => Promise<StateMachineTestDriver>;
  /** Syncs and closes an on-disk replica, and opens it again. Throws if its index has changed. */
  readonly restart: (replica: StateMachineTestDriver) => Promise<StateMachineTestDriver>;
}

/** Returns the first broken rule, or undefined. `reference` has applied all commands. It is changed, and not closed. */
export async function findRetainProblem(
  reference: StateMachineTestDriver,
  { recover, restart }: RetainCheckOptions,
): Promise<string | undefined> {
  const whole = await reference.hash();
  const keys = await retain(reference, () => true);
  if ((await reference.hash()) !== whole) return "retain changes the state although it must keep every key";
  // The commands may have left no data.
  if (keys.length === 0) return undefined;
  const kept = keys
    .toSorted((a, b) => crc32(Buffer.from(a)) - crc32(Buffer.from(b)))
    .slice(0, keys.length >> 1)
    .sort();
  const keeps = Set.prototype.has.bind(new Set(kept));
  await retain(reference, keeps);
  const hash = await reference.hash();
  if (hash !== undefined && hash === whole) return "getHash is the same after retain has dropped keys";
  const left = await retain(reference, keeps);
  if (JSON.stringify(left) !== JSON.stringify(kept)) {
    const wrong = [...new Set(left).symmetricDifference(new Set(kept))][0];
    return `retain has ${keeps(wrong) ? "dropped" : "kept"} the key ${JSON.stringify(wrong)}, against the answer of keeps`;
  }
  if ((await reference.hash()) !== hash) return "a second retain, as after a crash, changes the state again";
  let child: StateMachineTestDriver | undefined = await recover();
  try {
    await retain(child, keeps);
    if ((await child.hash()) !== hash)
      return "retain gives another state on a replica that has recovered from a snapshot";
    // A failed restart leaves nothing to close.
    const stopped = child;
    child = undefined;
    child = await restart(stopped);
    if ((await child.hash()) !== hash) return "the effect of retain is not durable after sync";
    const copy = await recover(child);
    const copied = await copy.hash().finally(() => copy.close());
    return copied === hash ? undefined : "a snapshot after retain restores another state: does retain update the hash?";
  } finally {
    await child?.close();
  }
}

/** Resolves to the sorted keys about which the state machine has asked. */
async function retain(
  { machine: { machine } }: StateMachineTestDriver,
  keeps: (key: string) => boolean,
): Promise<string[]> {
  const asked = new Set<string>();
  await machine.retain?.((given) => {
    const key = typeof given === "string" ? given : Buffer.from(given).toString();
    asked.add(key);
    return keeps(key);
  }, NEVER_ABORTED_SIGNAL);
  return [...asked].sort();
}
