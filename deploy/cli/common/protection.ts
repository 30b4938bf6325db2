/** The lines about backups and certificates in `status` and `cluster status`. */
import type { DetailedStatus } from "../../../shared/client/index.js";
import { escaped } from "./escape.js";
import type { Output } from "./output.js";

export async function showProtection(
  output: Output,
  { backup, certificates }: Pick<DetailedStatus, "backup" | "certificates">,
): Promise<void> {
  for (const [label, summary] of Object.entries({ backups: backup, certificates })) {
    if (summary === undefined) continue;
    await output.learnNames(summary.text);
    const text = escaped(output.named(summary.text));
    output.line(`${label.padEnd(10)} ${summary.needsAttention ? output.paint("red", text) : text}`);
  }
}
