/** `object export --from`: reads the objects of a keyspace from a backup, without masters or hosts. */

import { requireKeyspaceInBackup } from "../../../master/backup/index.js";
import { readSnapshotInventory, readSnapshotObjects, type SnapshotInventory } from "../../../nodehost/backups.js";
import type { ObjectRecord } from "../../../nodehost/objects.js";
import { sumOf } from "../../../shared/collections/sum.js";
import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { pluralize } from "../../../shared/text/count.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { openCompleteBackup } from "../backup/stored.js";
import type { CliContext } from "../common/call.js";

interface Selection {
  readonly from: string;
  readonly keyspace: string;
  readonly type: string | undefined;
  readonly force: boolean;
  /** The directory of the export. */
  readonly directory: string;
}

/**
 * Resolves to an iterable of the keyspace's objects in the backup. It verifies all shards before it resolves, so that a
 * damaged backup exports nothing.
 */
export async function readBackupObjects(call: CliContext, selection: Selection): Promise<AsyncIterable<ObjectRecord>> {
  const { keyspace, type, force, directory } = selection;
  const backup = await openCompleteBackup(call, selection.from, force);
  const works = new Map<ShardId, SnapshotInventory>();
  for (const shardId of requireKeyspaceInBackup(backup, await backup.masters(), keyspace).shardIds) {
    await backup.verify(shardId);
    if (!(await backup.holdsObjects(shardId)))
      throw invalidArgument(`keyspace ${keyspace} of the backup holds no objects`);
    works.set(shardId, await backup.checked(shardId, () => readSnapshotInventory(backup.snapshot(shardId).payload())));
  }
  const types = [...new Set([...works.values()].flatMap((work) => [...work.types]))].sort();
  if (type !== undefined && !types.includes(type)) {
    throw invalidArgument(
      `--type is "${type}", but the backup has ${types.length === 0 ? "no objects" : types.join(" and ")}`,
    );
  }
  const messages = sumOf(works.values(), (work) => work.messages);
  if (messages > 0 && !force) {
    const what = `${pluralize(messages, "message of the backup has", "messages of the backup have")} not run yet, and the export would lack them`;
    throw new OpError("DL_ERR_UNSAFE", `${what}: add --force, or use restore --as, which keeps them`);
  }
  const effects = sumOf(works.values(), (work) => work.effects);
  if (effects > 0 && !force) {
    const what = `${pluralize(effects, "effect of the backup has", "effects of the backup have")} not finished, and the export would lack them`;
    throw new OpError("DL_ERR_UNSAFE", `${what}: add --force, or use restore --as, which keeps them`);
  }
  return (async function* records() {
    for (const [shardId, work] of works) {
      for await (const batch of readSnapshotObjects(() => backup.snapshot(shardId).payload(), work, directory)) {
        yield* batch.filter((record) => (type ?? record.type) === record.type);
      }
    }
  })();
}
