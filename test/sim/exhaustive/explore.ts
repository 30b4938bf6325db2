/**
 * Visits all states of a small world (world.ts), breadth first. Equivalent states are visited once. A failure names the
 * shortest path to it.
 *
 * A world cannot be copied, so each state is rebuilt by replaying its path. Most events change only one replica and send
 * messages. The effect of such an event is remembered, so that other states need no replay to learn where it leads.
 */
import type { Message } from "../../../shared/raft/message.js";
import type { ReplicaId } from "../../../shared/types/ids.js";
import { isDead, type ReplicaSummary, type Summary, World, type WorldBounds } from "./world.js";

export interface Explored {
  readonly states: number;
  readonly transitions: number;
  readonly depth: number;
  readonly complete: boolean;
  /** All results of `World.leaderships`. */
  readonly leaderships: ReadonlySet<string>;
}

/** The actions that led to a state, newest first. */
interface Way {
  readonly action: string;
  readonly before: Way | undefined;
}

/** What an event that leaves the history unchanged does to its replica. */
interface Effect {
  readonly replica: ReplicaSummary;
  readonly sent: ReadonlyMap<string, Message>;
}

/** Visits every state within the bounds. Throws with the shortest path to a state that violates an invariant. */
export function explore(bounds: WorldBounds): Explored {
  const successors = new Successors(bounds);
  const seen = new Set<number>([successors.hashOf(new World(bounds).summary())]);
  const leaderships = new Set<string>();
  let level: Way[] = [{ action: "", before: undefined }];
  let transitions = 0;
  let depth = 0;
  while (level.length > 0) {
    const next: Way[] = [];
    for (const way of level) {
      const actions = actionsOf(way);
      const world = worldAt(bounds, actions);
      const summary = world.summary();
      for (const leadership of world.leaderships()) leaderships.add(leadership);
      for (const action of world.actions()) {
        transitions += 1;
        const hash = successors.hashOf(successors.after(actions, summary, action));
        if (seen.has(hash)) continue;
        if (seen.size >= bounds.statesMax)
          return { states: seen.size, transitions, depth, complete: false, leaderships };
        seen.add(hash);
        next.push({ action, before: way });
      }
    }
    if (next.length > 0) depth += 1;
    level = next;
  }
  return { states: seen.size, transitions, depth, complete: true, leaderships };
}

class Successors {
  readonly #bounds: WorldBounds;
  readonly #effects = new Map<string, Effect>();
  /** Short numbers for long strings. */
  readonly #numbers = new Map<string, number>();

  constructor(bounds: WorldBounds) {
    this.#bounds = bounds;
  }

  /** Returns the state after `action`. `actions` lead to the state `from`. */
  after(actions: readonly string[], from: Summary, action: string): Summary {
    const id = touchedBy(action);
    const key = `${this.#numberOf(from.replicas.get(id)?.text ?? "")} ${this.#numberOf(from.history)} ${action}`;
    const effect = this.#effects.get(key);
    if (effect !== undefined) {
      const replicas = new Map(from.replicas).set(id, effect.replica);
      const messages = new Map([...from.messages, ...effect.sent].filter(([, m]) => !isDead(m, replicas.get(m.to))));
      return { replicas, history: from.history, messages };
    }
    const world = worldAt(this.#bounds, [...actions, action]);
    const to = world.summary();
    const replica = to.replicas.get(id);
    // An event that makes history, such as a commit, is checked against the other replicas, so it is always replayed.
    if (replica !== undefined && to.history === from.history) this.#effects.set(key, { replica, sent: world.sent });
    return to;
  }

  hashOf({ replicas, history, messages }: Summary): number {
    const texts = [history, ...[...replicas.values()].map(({ text }) => text)];
    const sorted = [...messages.keys()].map((key) => this.#numberOf(key)).sort((a, b) => a - b);
    return hashOf([...texts.map((text) => this.#numberOf(text)), ...sorted].join());
  }

  #numberOf(text: string): number {
    const number = this.#numbers.get(text) ?? this.#numbers.size;
    this.#numbers.set(text, number);
    return number;
  }
}

/** A 53-bit hash of a string, made of two FNV hashes. */
function hashOf(text: string): number {
  let a = 0x811c9dc5;
  let b = 0x01000193;
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    a = Math.imul(a ^ code, 0x01000193);
    b = Math.imul(b ^ code, 0x85ebca6b);
  }
  return (a >>> 0) * 2 ** 21 + (b >>> 11);
}

function actionsOf(way: Way): string[] {
  const actions: string[] = [];
  for (let at = way; at.before !== undefined; at = at.before) actions.push(at.action);
  return actions.reverse();
}

/** The replica whose state an action changes. */
function touchedBy(action: string): ReplicaId {
  return Number(/^\d+→(\d+) /.exec(action)?.[1] ?? action.split(" ")[1]);
}

function worldAt(bounds: WorldBounds, actions: readonly string[]): World {
  const world = new World(bounds);
  for (const [i, action] of actions.entries()) {
    try {
      world.act(action);
    } catch (error) {
      const way = actions.slice(0, i + 1).join("\n  ");
      throw new Error(`${error instanceof Error ? error.message : error}\nafter:\n  ${way}`, { cause: error });
    }
  }
  return world;
}
