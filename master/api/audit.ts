/** The reason and the author of a command, which are recorded with every change. */
import { invalidArgument } from "../../shared/input/arguments.js";
import { abridge, pluralize } from "../../shared/text/count.js";

const REASON_MAX = 300;
const BY_MAX = 100;
/** Excludes line breaks and control characters, because the text is shown in tables and logs. */
const PRINTABLE = /^[^\p{Cc}\p{Cf}]*$/u;

/** The fields of an admin request that say why it was made, and by whom. */
export interface AuditFields {
  readonly reason: string;
  readonly by: string;
}

/** Formats the reason and the author, for example "kernel update (by ann@ops1)". Throws DL_ERR_INVALID_ARGUMENT. */
export function formatAuditReason({ reason, by }: AuditFields): string {
  check("reason", reason, REASON_MAX);
  check("by", by, BY_MAX);
  const who = by === "" ? "somebody" : by;
  return reason === "" ? `by ${who}` : `${reason} (by ${who})`;
}

function check(name: string, text: string, max: number): void {
  if (text.length <= max && PRINTABLE.test(text)) return;
  const what = `${name} is ${JSON.stringify(text.slice(0, 50))}, expected at most ${max} printable characters`;
  throw invalidArgument(what);
}

/** Formats a count with at most five reasons, for example "3 members (shard 1: reason; shard 2: reason; …)". */
export function formatCountWithReasons(
  reasons: readonly { readonly shardId: number; readonly text: string }[],
  noun: "member" | "shard",
): string {
  const texts = reasons.map(({ shardId, text }) => `shard ${shardId}: ${text}`);
  return `${pluralize(reasons.length, noun)} (${abridge(texts, 5).join("; ")})`;
}
