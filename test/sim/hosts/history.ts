/**
 * Records what clients did and were answered, and checks whether that is possible. Every appended value is unique, so
 * the final content of a key shows the order in which its appends took effect. Acknowledged appends are in it exactly
 * once, refused ones never, unknown ones at most once. Real-time order holds between any two operations. A read returns
 * a prefix that is no older than anything seen or acknowledged before the read began.
 */

/** ok = acknowledged; no = certainly without effect; maybe = unknown. */
export type Outcome = "ok" | "no" | "maybe";

export interface Operation {
  readonly kind: "append" | "read";
  readonly key: string;
  /** The appended value; "" for a read. */
  readonly value: string;
  readonly invoked: number;
  completed: number;
  outcome: Outcome;
  /**
   * `seen`: content that a successful read returned. `lengthAfter`: length in bytes after a successful append, if
   * known.
   */
  seen?: string;
  lengthAfter?: number;
  /** Explanation for the report. */
  note: string;
}

export class History {
  readonly operations: Operation[] = [];
  #clock = 0;

  begin(kind: Operation["kind"], key: string, value: string): Operation {
    const never = Number.POSITIVE_INFINITY;
    const operation: Operation = {
      kind,
      key,
      value,
      invoked: this.#tick(),
      completed: never,
      outcome: "maybe",
      note: "",
    };
    this.operations.push(operation);
    return operation;
  }

  /** A `maybe` operation has no end, because it may take effect at any later time. */
  end(operation: Operation, outcome: Outcome, note: string): void {
    operation.outcome = outcome;
    operation.note = note;
    if (outcome !== "maybe") operation.completed = this.#tick();
  }

  /** `final` holds the final content of every key. Returns everything that is impossible. */
  problems(final: ReadonlyMap<string, string>): string[] {
    const found: string[] = [];
    for (const [key, content] of final) {
      const operations = this.operations.filter((o) => o.key === key);
      found.push(...new KeyCheck(key, content, operations).run());
    }
    return found;
  }

  #tick(): number {
    this.#clock += 1;
    return this.#clock;
  }
}

/** Terminates every appended value, and must not occur anywhere else in it. */
export const VALUE_END = ";";

function valuesOf(content: string): string[] {
  return content.split(VALUE_END).slice(0, -1);
}

class KeyCheck {
  readonly #key: string;
  readonly #content: string;
  readonly #order: readonly string[];
  readonly #appends: readonly Operation[];
  readonly #reads: readonly Operation[];
  readonly #problems: string[] = [];

  constructor(key: string, content: string, operations: readonly Operation[]) {
    this.#key = key;
    this.#content = content;
    this.#order = valuesOf(content).map((text) => `${text}${VALUE_END}`);
    this.#appends = operations.filter((o) => o.kind === "append");
    this.#reads = operations.filter((o) => o.kind === "read" && o.outcome === "ok");
  }

  run(): string[] {
    const byValue = new Map(this.#appends.map((o) => [o.value, o]));
    this.#checkCounts(byValue);
    const order = this.#order.map((value) => byValue.get(value)).filter((o) => o !== undefined);
    this.#checkOrder(order);
    this.#checkReads(order);
    return this.#problems;
  }

  #checkCounts(byValue: ReadonlyMap<string, Operation>): void {
    const counts = new Map<string, number>();
    let length = 0;
    for (const value of this.#order) {
      counts.set(value, (counts.get(value) ?? 0) + 1);
      length += value.length;
      const operation = byValue.get(value);
      if (operation === undefined) this.#fail(`${value} was never appended`);
      else if (operation.lengthAfter !== undefined && operation.lengthAfter !== length) {
        this.#fail(`${value} was told length ${operation.lengthAfter}, it is ${length}`);
      }
    }
    for (const { value, outcome, note } of this.#appends) {
      const count = counts.get(value) ?? 0;
      if (outcome === "ok" && count === 0) this.#fail(`${value} was acknowledged and is lost`);
      if (outcome === "no" && count > 0) this.#fail(`${value} was refused (${note}) and is there`);
      if (count > 1) this.#fail(`${value} is there ${count} times (${outcome}, ${note})`);
    }
  }

  /** An operation that ended before another one began must come first. */
  #checkOrder(order: readonly Operation[]): void {
    let earliestEnd = Number.POSITIVE_INFINITY;
    for (const operation of [...order].reverse()) {
      if (earliestEnd < operation.invoked) this.#fail(`${operation.value} comes before one that ended before it began`);
      earliestEnd = Math.min(earliestEnd, operation.completed);
    }
  }

  #checkReads(order: readonly Operation[]): void {
    const positions = new Map(order.map((operation, i) => [operation, i + 1]));
    const ended = [...this.#reads, ...order].filter((o) => Number.isFinite(o.completed));
    ended.sort((a, b) => a.completed - b.completed);
    const reads = [...this.#reads].sort((a, b) => a.invoked - b.invoked);
    let least = 0;
    let next = 0;
    for (const read of reads) {
      for (; next < ended.length; next++) {
        const before = ended[next];
        if (before === undefined || before.completed > read.invoked) break;
        const shown = before.kind === "read" ? valuesOf(before.seen ?? "").length : (positions.get(before) ?? 0);
        least = Math.max(least, shown);
      }
      this.#checkRead(read, order, least);
    }
  }

  #checkRead(read: Operation, order: readonly Operation[], least: number): void {
    const seen = read.seen ?? "";
    if (!this.#content.startsWith(seen)) {
      this.#fail(`a read saw ${seen.slice(-60)}, which is no beginning of the final content`);
      return;
    }
    const count = valuesOf(seen).length;
    if (count < least) this.#fail(`a stale read: ${count} values, ${least} were known before it began`);
    for (const operation of order.slice(0, count)) {
      if (operation.invoked > read.completed) this.#fail(`a read saw ${operation.value} before it was appended`);
    }
  }

  #fail(what: string): void {
    this.#problems.push(`key ${this.#key}: ${what}`);
  }
}
