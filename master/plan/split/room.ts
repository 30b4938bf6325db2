/** A host holds a parent and its children at once. This tells whether it has the disk and the heap for that. */
import { bytesText } from "../../../shared/codec/size-text.js";
import type { HostLoad } from "../../../shared/types/control.js";
import type { ObjectStorage } from "../../../shared/types/storage.js";
import { diskOf } from "../placement/disk-load.js";

/** On disk the children's snapshots are written first, and then their tables. */
const DISK_FACTOR: Readonly<Record<ObjectStorage, number>> = { memory: 1, disk: 2 };
/** Small objects take up to this many times their size of the heap. */
const HEAP_FACTOR = 8;
/** V8 gives up before the heap is full. */
const USABLE_SHARE = 0.85;

/** Continues "the host has …". Undefined if there is room, or if the host does not report it. */
export function whyNoRoom(load: HostLoad, sizeBytes: number, storage: ObjectStorage): string | undefined {
  const lack = (what: string, free: number, needed: number): string =>
    `${bytesText(Math.max(0, free))} of free ${what}, and the new shards may need ${bytesText(needed)}`;
  if (load.diskFull) return "a full disk";
  const { freeBytes = Number.POSITIVE_INFINITY } = diskOf(load) ?? {};
  const diskBytes = DISK_FACTOR[storage] * sizeBytes;
  if (freeBytes < diskBytes) return lack("disk space", freeBytes, diskBytes);
  const { heapLiveBytes = 0, heapLimitBytes = 0 } = load;
  if (storage === "disk" || heapLimitBytes === 0) return undefined;
  // The parent is part of what is live, so its children cannot need more than that.
  const heapBytes = Math.min(heapLiveBytes, HEAP_FACTOR * sizeBytes);
  const freeHeap = USABLE_SHARE * heapLimitBytes - heapLiveBytes;
  return freeHeap < heapBytes ? `${lack("heap", freeHeap, heapBytes)}: raise its --max-old-space-size` : undefined;
}
