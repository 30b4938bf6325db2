/** `object get` and `object call`. */

import { isRefusal, type ObjectInspection, valueFromJson, valueToJson } from "../../../nodehost/objects.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import type { CliContext } from "../common/call.js";
import { escapeControlChars } from "../common/escape.js";
import { EXIT_CODES } from "../common/failure.js";
import { fetchHostNameOrShortIdReplacer } from "../common/host-names.js";
import { withKeyspace } from "../common/objects.js";
import type { Output } from "../common/output.js";
import { formatFailureLines, formatMethodCall, formatUtcTime } from "./errors.js";
import { checkObjectTypeIsKnown } from "./repair.js";

interface NamedObject {
  readonly keyspace: string;
  readonly type: string;
  readonly key: string;
}

/**
 * Prints one object. The exit code is 1 if the object does not exist and has no waiting message, failing task or
 * given-up effect.
 */
export async function getObject(call: CliContext, { keyspace, type, key }: NamedObject): Promise<number> {
  const { output } = call;
  const isThere = (found: ObjectInspection): boolean =>
    found.exists || found.waitingCount + found.failingCount + (found.givenUpCount ?? 0) > 0;
  const object = await withKeyspace(call, keyspace, async (client) => {
    const found = await client.inspect(type, key);
    // Check for a mistyped type name only if nothing was found. That check needs all shards, and an object must be
    // readable while another shard is down.
    if (!isThere(found)) await checkObjectTypeIsKnown(client, type);
    return found;
  });
  if (output.json) output.line(valueToJson({ keyspace, ...object }));
  else if (isThere(object)) printObject(output, object, await fetchHostNameOrShortIdReplacer(call.admin));
  else output.note(escapeControlChars(`${type} ${JSON.stringify(key)} not found in keyspace ${keyspace}`));
  return isThere(object) ? EXIT_CODES.ok : EXIT_CODES.failed;
}

function printObject(output: Output, object: ObjectInspection, named: (hostId: string) => string): void {
  const { type, key, shardId, wakeAt, waiting, waitingCount, failing, failingCount } = object;
  const line = (name: string, text: string): void => output.line(`${name.padEnd(9)}${escapeControlChars(text)}`);
  const count = (all: number, shown: number): string => `${all}${all > shown ? `; the first ${shown} follow` : ""}`;
  line("object", `${type} ${JSON.stringify(key)}, in shard ${shardId}`);
  if (object.exists) {
    line("state", valueToJson(object.state));
    line("version", `${object.version}, last changed at log index ${object.revision}`);
    line("size", `${object.sizeBytes} bytes`);
    for (const [name, { size }] of Object.entries(object.collections ?? {})) line("rows", `${name}: ${size}`);
    for (const [name, value] of Object.entries(object.indexes ?? {})) line("index", `${name}: ${valueToJson(value)}`);
  } else line("state", "none: the object does not exist until a command changes it");
  const isStopped = failing.some((task) => task.kind === "alarm" && task.isStopped === true);
  line("alarm", wakeAt === undefined ? (isStopped ? "stopped" : "none") : formatUtcTime(wakeAt));
  if (object.expireAt !== undefined) line("expires", formatUtcTime(object.expireAt));
  for (const { name, time, command, args } of object.timers ?? []) {
    line("timer", `${JSON.stringify(name)} at ${formatUtcTime(time)}: ${formatMethodCall({ name: command, args })}`);
  }
  if (object.hasMoreTimers === true) line("timer", "and more: object export has all");
  const { effects = [], effectCount = 0 } = object;
  if (effectCount > 0) line("effects", count(effectCount, effects.length));
  for (const effect of effects) {
    const attempts = effect.attempts === undefined ? "" : `, attempts: ${effect.attempts}`;
    output.line(`  ${escapeControlChars(`${formatMethodCall(effect)}  id ${effect.id}, ${effect.state}${attempts}`)}`);
  }
  line("waiting", count(waitingCount, waiting.length));
  for (const message of waiting) output.line(`  ${escapeControlChars(formatMethodCall(message))}`);
  line("failing", count(failingCount, failing.length));
  for (const text of failing.flatMap((task) => formatFailureLines(task, named))) output.line(`  ${text}`);
  const { givenUp = [], givenUpCount = 0 } = object;
  if (givenUpCount > 0) line("given up", count(givenUpCount, givenUp.length));
  for (const text of givenUp.flatMap((effect) => formatFailureLines(effect, named))) output.line(`  ${text}`);
}

/**
 * Calls a method of an object, and prints the result. A `Refusal` counts as the object's answer, so it is printed to
 * stdout, but the exit code is 1.
 */
export async function callObject(call: CliContext, named: NamedObject, method: string, json = "[]"): Promise<number> {
  const { keyspace, type, key } = named;
  const { output } = call;
  const args = valueFromJson(json, "the list of arguments");
  if (!Array.isArray(args)) {
    throw invalidArgument(`the arguments must be a list: write them as '[${json.slice(0, 100)}]'`);
  }
  try {
    const answer = await withKeyspace(call, keyspace, async (client) => {
      const run: unknown = method === "watch" ? undefined : Reflect.get(client.object(type, key), method);
      if (typeof run === "function") return await run(...args);
      throw invalidArgument(`${JSON.stringify(method)} cannot name a command or query`);
    });
    if (output.json) output.line(valueToJson({ ...named, method, ...(answer !== undefined && { answer }) }));
    else if (answer !== undefined) output.line(valueToJson(answer));
    return EXIT_CODES.ok;
  } catch (error) {
    if (!isRefusal(error)) throw error;
    const { code: refusal, data } = error;
    output.line(
      output.json
        ? valueToJson({ ...named, method, refusal, data })
        : escapeControlChars(`refused: ${refusal} ${valueToJson(data)}`),
    );
    return EXIT_CODES.failed;
  }
}
