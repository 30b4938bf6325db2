/** Describes the indexes of a shard for `status` and the metrics. */
import type { IndexStatus } from "../../../shared/objects/operations.js";
import type { BaseObjectMachine } from "./machine.js";

export function indexStatusOf({ data }: BaseObjectMachine): IndexStatus[] {
  const together = [...data.legacyIndexes.all].map(([type, { version, names, next, filled, failed, error }]) => {
    return { type, version, names, isReady: next === undefined, filled, failed, error };
  });
  const apart = [...data.indexSets.all].map(([type, { version, indexes }]) => {
    const each = indexes.map((index) => {
      const { name, isPlain, isReady, filled, failed } = index;
      const error = failed === 0 ? "" : data.indexSets.firstFailure(index);
      return { name, ...(!isPlain && { version: index.version }), isReady, filled, failed, error };
    });
    const unready = each.filter(({ isReady }) => !isReady);
    const failed = Math.max(...each.map((index) => index.failed));
    return {
      type,
      version,
      names: each.map(({ name }) => name),
      isReady: unready.length === 0,
      filled: Math.min(...(unready.length > 0 ? unready : each).map(({ filled }) => filled)),
      failed,
      error: each.find((index) => index.failed === failed)?.error ?? "",
      each,
    };
  });
  return [...together, ...apart];
}
