/** Masks secrets in settings, for error messages and `config print`. */

/** Settings that are always shown as `***`. */
export const SECRET_SETTINGS: ReadonlySet<string> = new Set(["natsPassword", "natsToken"]);

/** Returns the value as JSON, without passwords. */
export function formatMaskedValue(key: string, value: unknown): string {
  if (SECRET_SETTINGS.has(key)) return "***";
  return JSON.stringify(key === "nats" ? withoutUser(value) : value) ?? String(value);
}

/**
 * nats://user:password@host becomes nats://***@host. A password may contain "@", and one string may list several
 * addresses, so everything before the last "@" is masked.
 */
function withoutUser(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withoutUser);
  return typeof value === "string" ? value.replace(/^(\w+:\/\/)?.*@/su, "$1***@") : value;
}
