/**
 * Tells hosts that a running process has ended, as a proxy that refuses connections would. True evidence needs no such
 * fault: the simulated transport finds it after every crash. Half of the seeds have false evidence, which is drawn from
 * a random stream of its own.
 */
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import type { SimCluster } from "./sim-cluster.js";

const STREAM = 0xe71de;

/** Accuses a machine about once in `everyMs`, in front of some or all others, for as long as `isRunning`. */
export function spreadFalseEvidence(
  cluster: SimCluster,
  { seed, everyMs }: { readonly seed: number; readonly everyMs: number },
  isRunning: () => boolean,
): void {
  const random = seededRandom(seed ^ STREAM);
  if (random.next() < 0.5) return;
  const { machines, network, world, env } = cluster;
  const later = (): void => void env.timers.after(2 * everyMs * random.next(), accuse);
  const accuse = (): void => {
    if (!isRunning()) return;
    const accused = cluster.machine(Math.floor(random.next() * machines.length));
    const share = random.next() < 0.5 ? 1 : 0.5;
    const told = machines.filter((machine) => machine !== accused && random.next() < share);
    world.note(`false evidence against ${accused.number} at ${told.map(({ number }) => number).join(",")}`);
    // Members name their hosts by address or by id.
    const targets = accused.host === undefined ? [accused.address] : [accused.address, accused.host.hostId];
    for (const { address } of told) for (const target of targets) network.reportEnd(address, target);
    later();
  };
  later();
}
