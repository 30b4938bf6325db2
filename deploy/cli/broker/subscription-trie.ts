/**
 * Finds the subscriptions that match a subject. The subscriptions are stored in a trie of subject tokens, with the
 * wildcards `*` and `>`.
 *
 * Invariants: a cached match always equals the result of the trie, so every change clears the cache. The cache has a
 * maximum size. Empty branches are removed, so the memory use follows the number of subscriptions.
 */

/** A subscription. Of all subscriptions with the same `queue`, only one receives each message. */
export interface SubjectSubscription {
  readonly subject: string;
  readonly queue: string | undefined;
}

/** The subscriptions that match a subject. Every subscription in `plain` gets the message. */
export interface MatchedSubscriptions<T> {
  readonly plain: readonly T[];
  /** One list per queue name. Exactly one member of each list gets the message. */
  readonly queues: readonly (readonly T[])[];
}

interface Node<T> {
  readonly here: Set<T>;
  readonly below: Map<string, Node<T>>;
}

const CACHED_SUBJECTS_MAX = 4096;

/** The subscriptions of the embedded NATS broker, indexed by subject. NATS calls a subscription an "interest". */
export class SubscriptionTrie<T extends SubjectSubscription> {
  readonly #root: Node<T> = emptyNode();
  readonly #cache = new Map<string, MatchedSubscriptions<T>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  add(interest: T): void {
    let node = this.#root;
    for (const token of interest.subject.split(".")) {
      const next = node.below.getOrInsertComputed(token, () => emptyNode<T>());
      node = next;
    }
    if (node.here.has(interest)) return;
    node.here.add(interest);
    this.#size += 1;
    this.#cache.clear();
  }

  remove(interest: T): void {
    const tokens = interest.subject.split(".");
    const path: Node<T>[] = [this.#root];
    let node = this.#root;
    for (const token of tokens) {
      const next = node.below.get(token);
      if (next === undefined) return;
      path.push(next);
      node = next;
    }
    if (!node.here.delete(interest)) return;
    this.#size -= 1;
    this.#cache.clear();
    for (let at = tokens.length; at > 0; at--) {
      const child = path[at];
      const token = tokens[at - 1];
      if (child === undefined || token === undefined || child.here.size > 0 || child.below.size > 0) return;
      path[at - 1]?.below.delete(token);
    }
  }

  match(subject: string): MatchedSubscriptions<T> {
    const known = this.#cache.get(subject);
    if (known !== undefined) return known;
    const found: T[] = [];
    collect(this.#root, subject.split("."), 0, found);
    const matched = group(found);
    if (this.#cache.size >= CACHED_SUBJECTS_MAX) this.#cache.clear();
    this.#cache.set(subject, matched);
    return matched;
  }
}

function emptyNode<T>(): Node<T> {
  return { here: new Set(), below: new Map() };
}

function collect<T>(node: Node<T>, tokens: readonly string[], at: number, found: T[]): void {
  const token = tokens[at];
  if (token === undefined) {
    for (const interest of node.here) found.push(interest);
    return;
  }
  const rest = node.below.get(">");
  if (rest !== undefined) for (const interest of rest.here) found.push(interest);
  const any = node.below.get("*");
  if (any !== undefined) collect(any, tokens, at + 1, found);
  // In a published subject, `*` and `>` are ordinary characters.
  const same = token === ">" || token === "*" ? undefined : node.below.get(token);
  if (same !== undefined) collect(same, tokens, at + 1, found);
}

function group<T extends SubjectSubscription>(found: readonly T[]): MatchedSubscriptions<T> {
  const plain: T[] = [];
  const queues = new Map<string, T[]>();
  for (const interest of found) {
    if (interest.queue === undefined) {
      plain.push(interest);
      continue;
    }
    queues.getOrInsert(interest.queue, []).push(interest);
  }
  return { plain, queues: [...queues.values()] };
}

/** True if the subject has no empty token, and has `>` only as last token. */
export function isValidSubscriptionSubject(subject: string): boolean {
  const tokens = subject.split(".");
  return tokens.every((token, at) => token !== "" && (token !== ">" || at === tokens.length - 1));
}

/**
 * True if the subject is valid and has no wildcards. A client that has set the NATS option `pedantic` may publish only
 * to such subjects.
 */
export function isLiteralSubject(subject: string): boolean {
  return isValidSubscriptionSubject(subject) && !subject.split(".").some((token) => token === "*" || token === ">");
}
