/**
 * The `drumline.yaml` that `drumline init` creates. It identifies the deployment, and is the default file for the
 * --config flag of masters and NodeHosts.
 */
import { stringify } from "yaml";

/** The settings that `drumline init` writes to drumline.yaml. */
export interface InitFileSettings {
  readonly deploymentId: number;
  readonly masters: readonly string[];
  readonly nats: readonly string[];
  readonly downAfter?: string;
}

/** Returns the text of the `drumline.yaml` that `drumline init` creates. */
export function initFileText(init: InitFileSettings): string {
  const header =
    "# One Drumline deployment. Give every master and NodeHost this file; never make a second one for it.\n";
  return header + stringify(init);
}
