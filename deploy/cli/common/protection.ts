/** The lines about backups, certificates and access in `status` and `cluster status`. */
import type { DetailedStatus } from "../../../shared/client/index.js";
import { escapeControlChars } from "./escape.js";
import type { Output } from "./output.js";

export async function printBackupAndAccessStatus(
  output: Output,
  { backup, certificates, accessNotes = [] }: Pick<DetailedStatus, "backup" | "certificates" | "accessNotes">,
): Promise<void> {
  for (const [label, summary] of Object.entries({ backups: backup, certificates })) {
    if (summary === undefined) continue;
    await output.learnNames(summary.text);
    const text = escapeControlChars(output.named(summary.text));
    output.line(`${label.padEnd(10)} ${summary.needsAttention ? output.paint("red", text) : text}`);
  }
  await output.learnNames(accessNotes);
  for (const note of accessNotes)
    output.line(`access     ${output.paint("red", escapeControlChars(output.named(note)))}`);
}
