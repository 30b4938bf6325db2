/** Ends a new deployment's wait for a restore, and records the deployments whose clients may move to it. */
import type { DeploymentRef } from "../../shared/types/deployment.js";
import { ancestorsFromWire, type Received } from "../../shared/wire/index.js";
import { checkCommandFeatureLevel } from "../db/index.js";
import { formatAuditReason } from "./audit.js";
import type { AdminContext } from "./host-admin.js";

/** Can be repeated. Rejects with DL_ERR_VERSION below feature level 12. */
export async function confirmDeployment(
  { env, master, view }: AdminContext,
  request: Received.ConfirmDeploymentRequest,
) {
  checkCommandFeatureLevel(view.db, "confirmDeployment");
  const reason = formatAuditReason(request);
  const own = master.ancestry.deployment;
  const isKnown = ({ deploymentId, foundingId }: DeploymentRef): boolean =>
    [own, ...own.ancestors].some((known) => known.deploymentId === deploymentId && known.foundingId === foundingId);
  const ancestors = ancestorsFromWire(request.ancestors).filter((ancestor) => !isKnown(ancestor));
  const plan = [
    ...(view.db.ancestry.awaitsRestore ? ["the deployment serves the application's calls"] : []),
    ...ancestors.map(({ deploymentId }) => `running clients of deployment ${deploymentId} move to this deployment`),
  ];
  if (plan.length === 0 || request.dryRun) return { plan };
  await master.ancestry.confirm(ancestors);
  const event = { kind: "appendEvent", severity: "warning", event: "deployment.confirmed", subject: "" } as const;
  await master.store.commit({ ...event, text: `${plan.join("; ")}: ${reason}`, atMs: env.wallClockMs() });
  return { plan };
}
