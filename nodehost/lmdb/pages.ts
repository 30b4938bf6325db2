/**
 * The layout of LMDB's pages, for the code that warms the page cache. The functions may throw on a damaged page.
 *
 *   page         u16 flags at byte 18, u16 twice the number of nodes at byte 20, and from byte 24 on a u16 offset
 *                for each node, counted from the end of this header
 *   branch node  u48 child page
 *   leaf node    u32 size of the value, u16 flags, u16 size of the key, the key, and then either the value or the
 *                u64 number of its first page
 */

/** Byte offsets in a page's header, the size of that header, and the flag bits of branch and leaf pages. */
export const LMDB_PAGE_LAYOUT = { flags: 18, nodes: 20, header: 24, isBranch: 1, isLeaf: 2 };
const NODE = { flags: 4, keySize: 6, header: 8, hasOwnPages: 1 };
/** Offsets in the two meta pages at the start of the file. The page with the higher transaction id is the valid one. */
export const LMDB_META_OFFSETS = {
  magic: 24,
  pageSize: 48,
  depth: 102,
  leaves: 112,
  valuePages: 120,
  root: 136,
  transaction: 152,
};
/** The number at `LMDB_META_OFFSETS.magic` that identifies an LMDB file. */
export const LMDB_MAGIC = 0xbeefc0de;
const PAGE_NUMBER_BYTES = 6;
/** Code that reads LMDB's pages directly descends to at most this B-tree depth. */
export const LMDB_TREE_DEPTH_MAX = 32;

/** A value that is stored in overflow pages. `first` is the number of its first page. */
export interface OverflowValueLocation {
  readonly first: number;
  readonly bytes: number;
}

/** A summary of a leaf page: its number of records, and its large values. */
export interface LeafPageSummary {
  readonly records: number;
  /** The values that are stored in overflow pages. */
  readonly values: readonly OverflowValueLocation[];
}

/** Returns the valid meta page. Of the file's two meta pages, that is the one with the higher transaction id. */
export function pickNewerMetaPage(first: Buffer, second: Buffer): Buffer {
  return readUint48At(first, LMDB_META_OFFSETS.transaction) > readUint48At(second, LMDB_META_OFFSETS.transaction)
    ? first
    : second;
}

/** Returns the page numbers of a branch page's children. */
export function childPageNumbersOf(page: Buffer): number[] {
  return nodesOf(page, LMDB_PAGE_LAYOUT.isBranch).map((node) => readUint48At(page, node));
}

/** Returns the number of records in a leaf page, and the positions of its large values. */
export function parseLeafPage(page: Buffer): LeafPageSummary {
  const nodes = nodesOf(page, LMDB_PAGE_LAYOUT.isLeaf);
  return { records: nodes.length, values: nodes.flatMap((node) => largeValueAt(page, node) ?? []) };
}

/** Searches a branch page for the child whose key range contains `key`, and returns that child's page number. */
export function findChildPageNumber(page: Buffer, key: Buffer): number {
  return readUint48At(page, findNode(page, LMDB_PAGE_LAYOUT.isBranch, key));
}

/** Finds the key's overflow pages. Returns undefined if the leaf does not have the key, or stores its value inline. */
export function findOverflowValue(page: Buffer, key: Buffer): OverflowValueLocation | undefined {
  const node = findNode(page, LMDB_PAGE_LAYOUT.isLeaf, key);
  return compareWithNode(key, page, node) === 0 ? largeValueAt(page, node) : undefined;
}

/**
 * Returns the offset of the last node whose key is not greater than `key`, or the offset of the first node if there is
 * no such node. The first node of a branch has no key.
 */
function findNode(page: Buffer, kind: number, key: Buffer): number {
  const nodes = nodesOf(page, kind);
  let low = 0;
  for (let high = nodes.length; high - low > 1;) {
    const middle = (low + high) >> 1;
    if (compareWithNode(key, page, nodes[middle] ?? 0) < 0) high = middle;
    else low = middle;
  }
  return nodes[low] ?? 0;
}

function compareWithNode(key: Buffer, page: Buffer, node: number): number {
  return key.compare(page, node + NODE.header, endOfKey(page, node));
}

function largeValueAt(page: Buffer, node: number): OverflowValueLocation | undefined {
  if ((page.readUInt16LE(node + NODE.flags) & NODE.hasOwnPages) === 0) return undefined;
  return { first: readUint48At(page, endOfKey(page, node)), bytes: page.readUInt32LE(node) };
}

function endOfKey(page: Buffer, node: number): number {
  return node + NODE.header + page.readUInt16LE(node + NODE.keySize);
}

function nodesOf(page: Buffer, kind: number): number[] {
  if ((page.readUInt16LE(LMDB_PAGE_LAYOUT.flags) & kind) === 0) throw new RangeError("a page is of another kind");
  const nodes: number[] = [];
  const end = LMDB_PAGE_LAYOUT.header + page.readUInt16LE(LMDB_PAGE_LAYOUT.nodes);
  for (let at = LMDB_PAGE_LAYOUT.header; at < end; at += 2) nodes.push(LMDB_PAGE_LAYOUT.header + page.readUInt16LE(at));
  return nodes;
}

/** Reads a 48-bit little-endian integer, such as a page number. */
export function readUint48At(page: Buffer, offset: number): number {
  return page.readUIntLE(offset, PAGE_NUMBER_BYTES);
}
