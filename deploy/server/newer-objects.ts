/** Tells at the start how many objects this process must refuse, because a newer version of the application wrote them. */
import type { ShardId } from "../../shared/types/ids.js";
import type { Starting } from "./main-keyspace.js";
import { MAIN } from "./names.js";

interface ObjectShard {
  newerObjects?(): readonly (readonly [type: string, count: number])[];
}

/** One warning for each type that has such objects. Call it when the shards answer. */
export function newerObjectWarnings({ master, host }: Starting): string[] {
  const shardIds = new Set<ShardId>(
    master.store
      .view()
      .keyspaces.get(MAIN)
      ?.ranges.map(({ shardId }) => shardId),
  );
  const counts = new Map<string, number>();
  for (const shardId of shardIds) {
    const shard: ObjectShard = Object(shardId === 0 ? undefined : host.machineOf(shardId));
    for (const [type, count] of shard.newerObjects?.() ?? []) counts.set(type, (counts.get(type) ?? 0) + count);
  }
  return [...counts].map(([type, count]) => {
    const ways =
      "deploy that version again, or release this code with a higher version and a migrate that converts back";
    return `a newer version of ${type} has changed ${count} of its objects, whose calls are refused: ${ways}`;
  });
}
