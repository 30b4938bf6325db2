/**
 * `object list`, `retry`, `drop` and `remove`. They run none of the application's code, because that code may be
 * broken.
 */

import type { ObjectClient, TaskSelection } from "../../../nodehost/objects.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { omitUndefined } from "../../../shared/input/omit-undefined.js";
import { pluralize } from "../../../shared/text/count.js";
import { type Confirmation, confirmationExitCode, isUnconfirmedOrDryRun } from "../admin/changes.js";
import type { CliContext } from "../common/call.js";
import { escapeControlChars } from "../common/escape.js";
import { listObjectTypeNames, withKeyspace } from "../common/objects.js";
import type { Flags } from "../flags/flag.js";
import type { OBJECT_DROP, OBJECT_LIST, OBJECT_REMOVE, OBJECT_RETRY } from "../flags/object.js";

/**
 * The arguments of an `object` subcommand. Omitting the type selects all types, and omitting the key selects all keys.
 */
export interface ObjectSelector {
  readonly keyspace: string;
  readonly type: string | undefined;
  readonly key: string | undefined;
}

export async function listObjects(
  call: CliContext,
  keyspace: string,
  type: string,
  flags: Flags<typeof OBJECT_LIST>,
): Promise<void> {
  const keys: string[] = [];
  await withType(call, { keyspace, type, key: undefined }, async (client) => {
    for await (const key of client.storedKeys(type, flags.prefix, flags.refused)) {
      if (call.output.json) keys.push(key);
      else call.output.line(escapeControlChars(key));
    }
  });
  if (call.output.json) call.output.object({ keyspace, type, keys });
}

export async function retryTasks(
  call: CliContext,
  named: ObjectSelector,
  { command, givenUp, dryRun }: Flags<typeof OBJECT_RETRY>,
): Promise<void> {
  const tasks = await withType(call, named, (client) => client.retry(selectionOf(named, command), { givenUp, dryRun }));
  const hint = tasks === 0 && !givenUp ? "; refused messages and timers need --given-up" : "";
  call.output.result(
    { ...named, retried: tasks, dryRun },
    `${tasks} ${givenUp ? "refused" : "failing"} tasks ${dryRun ? "would run" : "run"} again${hint}`,
  );
}

export async function dropTasks(
  call: CliContext,
  named: ObjectSelector & { type: string },
  flags: Flags<typeof OBJECT_DROP>,
): Promise<number> {
  const { waiting, givenUp } = flags;
  const dryRun = isUnconfirmedOrDryRun(flags);
  const selection = { ...selectionOf(named, flags.command), type: named.type };
  const tasks = await withType(call, named, (client) => client.drop(selection, { waiting, givenUp, dryRun }));
  call.output.result(
    { ...named, dropped: tasks, dryRun },
    `${dryRun ? "would drop" : "dropped"} ${tasks} ${givenUp ? "given-up tasks" : "tasks"}`,
  );
  return finish(call, flags);
}

export async function removeObjects(
  call: CliContext,
  named: ObjectSelector & { type: string },
  flags: Flags<typeof OBJECT_REMOVE>,
): Promise<number> {
  const { type, key } = named;
  if ((key === undefined) !== flags.all) {
    throw invalidArgument("give either the key of an object, or --all for the whole type");
  }
  const dryRun = isUnconfirmedOrDryRun(flags);
  const target = key === undefined ? { type, all: true as const } : { type, key };
  const { objects, tasks } = await withType(call, named, (client) => client.remove(target, { dryRun }));
  call.output.result(
    { ...named, removed: objects, dropped: tasks, dryRun },
    `${dryRun ? "would remove" : "removed"} ${pluralize(objects, "object")}, and ${pluralize(tasks, "task")}`,
  );
  return finish(call, flags);
}

function selectionOf({ type, key }: ObjectSelector, name: string | undefined): TaskSelection {
  return omitUndefined({ type, key, name });
}

function finish({ output }: CliContext, flags: Confirmation): number {
  if (isUnconfirmedOrDryRun(flags) && !output.json) output.note("nothing was changed: add --yes to confirm");
  return confirmationExitCode(flags);
}

function withType<T>(
  call: CliContext,
  { keyspace, type }: ObjectSelector,
  use: (client: ObjectClient) => Promise<T>,
): Promise<T> {
  return withKeyspace(call, keyspace, async (client) => {
    if (type !== undefined) await checkObjectTypeIsKnown(client, type);
    return await use(client);
  });
}

/** Refuses a type that is unknown to the module and to all shards. Such a type name is most likely a typo. */
export async function checkObjectTypeIsKnown(client: ObjectClient, type: string): Promise<void> {
  const shards = await client.status();
  const known = [
    ...new Set([
      ...listObjectTypeNames(shards),
      ...shards.flatMap(({ failing, givenUp = [] }) => [...failing, ...givenUp].map((task) => task.type)),
    ]),
  ];
  const isComplete = shards.every(({ failing, failingCount }) => failing.length === failingCount);
  if (known.includes(type) || !isComplete) return;
  throw invalidArgument(`type ${JSON.stringify(type)} not found, expected ${known.join(" or ")}`);
}
