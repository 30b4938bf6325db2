/**
 * Checks the `retain` of a state machine. The check does not know the keys of a state, but it sees those about which the
 * method asks. So a second call shows what the first one has kept. A state machine in a worker thread gets a range of slots
 * instead of the function, so only its hashes can be compared.
 */
import { crc32 } from "../../shared/codec/crc32.js";
import { KEYSPACE_SLOT_COUNT } from "../../shared/codec/slots.js";
import { NEVER_ABORTED_SIGNAL, type StateMachineTestDriver } from "../rsm/machine-driver.js";

/** The replicas and the hash with which `findRetainProblem` compares. */
export interface RetainCheckOptions {
  /** The hash before the first command. */
  readonly emptyHash: string | undefined;
  /** Returns a new replica that has recovered the state of `from`, or the state after all commands. */
  readonly recover: (from?: StateMachineTestDriver) => Promise<StateMachineTestDriver>;
  /** Syncs and closes an on-disk replica, and opens it again. Throws if its index has changed. */
  readonly restart: (replica: StateMachineTestDriver) => Promise<StateMachineTestDriver>;
}

/** Returns the first broken rule, or undefined. `reference` has applied all commands. It is changed, and not closed. */
export async function findRetainProblem(
  reference: StateMachineTestDriver,
  { emptyHash, recover, restart }: RetainCheckOptions,
): Promise<string | undefined> {
  const whole = await reference.hash();
  const keys = await retain(reference, () => true, KEYSPACE_SLOT_COUNT);
  if ((await reference.hash()) !== whole) return "retain changes the state although it must keep every key";
  if (keys?.length === 0)
    return whole === emptyHash ? undefined : "retain calls keeps for no key, although the commands have left data";
  const kept = (keys ?? [])
    .toSorted((a, b) => crc32(Buffer.from(a)) - crc32(Buffer.from(b)))
    .slice(0, (keys?.length ?? 0) >> 1)
    .sort();
  const keeps = Set.prototype.has.bind(new Set(kept));
  await retain(reference, keeps);
  const hash = await reference.hash();
  if (keys !== undefined && hash !== undefined && hash === whole)
    return "getHash is the same after retain has dropped keys";
  const left = (await retain(reference, keeps)) ?? [];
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

/** Resolves to the sorted keys about which the state machine has asked, or to undefined if it keeps the first `slots` instead. */
async function retain(
  { machine: { machine } }: StateMachineTestDriver,
  keeps: (key: string) => boolean,
  slots = KEYSPACE_SLOT_COUNT / 2,
): Promise<string[] | undefined> {
  let asked: Set<string> | undefined = new Set();
  const filter = (given: string | Uint8Array): boolean => {
    const key = typeof given === "string" ? given : Buffer.from(given).toString();
    asked?.add(key);
    return keeps(key);
  };
  const get = () => {
    asked = undefined;
    return { own: { firstSlot: 0, lastSlot: slots - 1 }, parent: { firstSlot: 0, lastSlot: KEYSPACE_SLOT_COUNT - 1 } };
  };
  await machine.retain?.(Object.defineProperty(filter, "slots", { get }), NEVER_ABORTED_SIGNAL);
  return asked && [...asked].sort();
}
