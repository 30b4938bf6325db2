/** The order of leading masters, by which hosts and masters recognize an outdated one. */

/**
 * The lineage and the term of shard 0 in which a master leads. A host stores the highest token, in order to refuse
 * requests of outdated masters.
 */
export interface FencingToken {
  readonly lineage: number;
  readonly term: number;
}

/** True if `a` supersedes `b`. The term counts only within one lineage. */
export function isNewerToken(a: FencingToken, b: FencingToken): boolean {
  return a.lineage > b.lineage || (a.lineage === b.lineage && a.term > b.term);
}
