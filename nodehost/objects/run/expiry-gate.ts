/** What the executor needs to keep calls away from an object that has expired. tasks/expiry-waits.ts implements it. */
import type { Origin } from "../../../shared/objects/message.js";
import type { ObjectName } from "../state/expiry.js";
import type { Stored } from "../state/stored-object.js";

export interface ExpiryGate {
  /** True if the object has expired, and a call with this origin must wait until it is gone or lives on. */
  holds(stored: Stored | undefined, now: number, origin?: Origin): boolean;
  /** Has the overdue work of the object go first, and then calls `resume`. */
  hurry(object: ObjectName, resume: () => void): void;
  /** Call it when a command of an object's own effect is applied, which may have moved the expiry. */
  onChanged(object: ObjectName): void;
}

/** Says why a call or message waits. */
export function expiredText({ type, key }: ObjectName): string {
  return `${type} ${JSON.stringify(key)} has expired, and its overdue timers and their effects run first`;
}
