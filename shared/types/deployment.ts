/**
 * Tells deployments apart, and decides to which deployment a client may move.
 *
 * The deployment id is not enough, because machines that have lost their disks create a new deployment with the id from
 * their configuration. So the masters also draw a random founding id, before they create the first shard.
 */

/** Names one deployment. */
export interface DeploymentRef {
  /** 0 for a host that has not joined a deployment. */
  readonly deploymentId: number;
  /** 0 if unknown, which matches any founding id. */
  readonly foundingId: number;
}

/** What the masters tell their hosts about the origin of the deployment. */
export interface Ancestry {
  readonly foundingId: number;
  /** The deployments from which this one was restored, directly or not, or whose successor an operator has declared it. */
  readonly ancestors: readonly DeploymentRef[];
}

/** What a host or master knows about its own deployment. */
export type KnownDeployment = DeploymentRef & Ancestry;

export const UNKNOWN_ANCESTRY: Ancestry = { foundingId: 0, ancestors: [] };
export const NO_DEPLOYMENT: KnownDeployment = { deploymentId: 0, ...UNKNOWN_ANCESTRY };

/** A deployment keeps this many ancestors, and forgets the oldest. */
export const ANCESTORS_MAX = 64;

/** The ids of `drumline dev` are the 2^32 numbers from here on. `newDeploymentId` stays below them. */
const FIRST_DEV_ID = 0x1de7de * 2 ** 32;

/** Returns an id that marks its deployment as disposable. */
export function newDevDeploymentId(random: { hex(bytes: number): string }): number {
  return FIRST_DEV_ID + Number.parseInt(random.hex(4), 16);
}

function isDev({ deploymentId }: DeploymentRef): boolean {
  return deploymentId >= FIRST_DEV_ID && deploymentId < FIRST_DEV_ID + 2 ** 32;
}

/** False only if the two are known to be different deployments. */
export function mayBeSameDeployment(a: DeploymentRef, b: DeploymentRef): boolean {
  return (
    a.deploymentId === b.deploymentId && (a.foundingId === b.foundingId || a.foundingId === 0 || b.foundingId === 0)
  );
}

/** True if a client of `former` may move to `next`. Deleting the data of `drumline dev` is ordinary work. */
export function succeedsDeployment(next: KnownDeployment, former: DeploymentRef): boolean {
  return (isDev(next) && isDev(former)) || next.ancestors.some((ancestor) => mayBeSameDeployment(ancestor, former));
}

/** Says that a process belongs to `found`, although the client has been using `own`, and what an operator can do. */
export function describeOtherDeployment(found: DeploymentRef, own: DeploymentRef): string {
  const { deploymentId } = own;
  const other = found.deploymentId === deploymentId ? "another deployment with the id" : "deployment";
  const next = `bring back its data, restore it, or run drumline deployment confirm --successor-of ${deploymentId}`;
  return `belongs to ${other} ${found.deploymentId}, but the client talks to deployment ${deploymentId}. If that one is gone, ${next}`;
}

/** Explains why a new deployment refuses the application's calls. */
export const AWAITS_RESTORE_TEXT =
  "this deployment is new, but backupDir has backups of an earlier one: bring back the data directory, run drumline restore --everything, or keep the new deployment with drumline deployment confirm";
