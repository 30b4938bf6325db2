/**
 * The answers of recent commands, so that a repeated call gets its first answer. Part of a shard's replicated state.
 *
 * Invariant: an answer is kept until its client has confirmed it or its latest time has passed. After that the call is
 * refused, so no attempt, however late, runs a command a second time.
 */

import type { AnsweredCall } from "./outcome.js";
import type { CallId } from "./port.js";
import type { ValueReader, ValueWriter } from "./value.js";

/** Answers whose time has passed are removed at these intervals of the shard's time. */
const SWEEP_MS = 10_000;
/** Memory of a stored answer besides its value. */
const ANSWER_BYTES = 200;

interface Client {
  confirmed: number;
  /** Highest `latestMs` of this client's calls. Until that time `confirmed` is needed to refuse late attempts. */
  latestMs: number;
  /** By rising number. Most calls come in this order, which makes an array cheaper than a map. */
  answers: AnsweredCall[];
}

/** A client at one moment, for a snapshot. */
export interface ClientView extends Omit<Client, "answers"> {
  readonly name: string;
  readonly answers: readonly AnsweredCall[];
}

export class Answers {
  readonly #clients = new Map<string, Client>();
  #timeMs = 0;
  #bytes = 0;

  /** Time of the shard in milliseconds since 1970. It never goes back. */
  get timeMs(): number {
    return this.#timeMs;
  }

  /** Approximate memory of all stored answers. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The first answer of the call; "late" if it must not run any more; undefined if it has not run. */
  find({ client, number, latestMs }: Omit<CallId, "confirmed">): AnsweredCall | "late" | undefined {
    if (latestMs < this.#timeMs) return "late";
    const known = this.#clients.get(client);
    if (known === undefined) return undefined;
    if (number <= known.confirmed) return "late";
    const found = known.answers[placeOf(number, known.answers)];
    return found?.number === number ? found : undefined;
  }

  advance(timeMs: number): void {
    if (timeMs <= this.#timeMs) return;
    const due = Math.floor(timeMs / SWEEP_MS) > Math.floor(this.#timeMs / SWEEP_MS);
    this.#timeMs = timeMs;
    if (due) this.#sweep();
  }

  #sweep(): void {
    for (const [name, client] of this.#clients) {
      client.answers = client.answers.filter((answer) => {
        const isKept = answer.latestMs >= this.#timeMs;
        if (!isKept) this.#bytes -= sizeOf(answer);
        return isKept;
      });
      if (client.latestMs < this.#timeMs) this.#clients.delete(name);
    }
  }

  store(call: AnsweredCall): void {
    let client = this.#clients.get(call.client);
    if (client === undefined) {
      client = { confirmed: 0, latestMs: 0, answers: [] };
      this.#clients.set(call.client, client);
    }
    client.latestMs = Math.max(client.latestMs, call.latestMs);
    const { answers } = client;
    const place = placeOf(call.number, answers);
    if (place === answers.length) answers.push(call);
    else answers.splice(place, 0, call);
    this.#bytes += sizeOf(call);
    if (call.confirmed <= client.confirmed) return;
    client.confirmed = call.confirmed;
    for (let first = answers[0]; first !== undefined && first.number <= call.confirmed; first = answers[0]) {
      answers.shift();
      this.#bytes -= sizeOf(first);
    }
  }

  /** Sets the time of a restored state. Expired answers stay, so that the state equals that of other replicas. */
  startAt(timeMs: number): void {
    this.#timeMs = timeMs;
  }

  view(): readonly ClientView[] {
    return [...this.#clients].map(([name, { confirmed, latestMs, answers }]) => {
      return { name, confirmed, latestMs, answers: [...answers] };
    });
  }

  /** Adds one client of a snapshot. */
  restore(r: ValueReader): void {
    const name = r.text();
    const client: Client = { confirmed: r.varint(), latestMs: r.varint(), answers: [] };
    this.#clients.set(name, client);
    for (let left = r.varint(); left > 0; left--) {
      const id = { client: name, number: r.varint(), latestMs: r.varint(), confirmed: 0 };
      const answer = { ...id, index: r.varint(), kind: r.u8(), code: r.text(), value: r.latin1() };
      client.answers.push(answer);
      this.#bytes += sizeOf(answer);
    }
  }
}

function sizeOf({ value }: AnsweredCall): number {
  return value.length + ANSWER_BYTES;
}

/** Index of the first answer whose number is not lower. */
function placeOf(number: number, answers: readonly AnsweredCall[]): number {
  let high = answers.length;
  if ((answers[high - 1]?.number ?? 0) < number) return high;
  let low = 0;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((answers[middle]?.number ?? 0) < number) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Writes what `restore` reads. */
export function writeClient(w: ValueWriter, { name, confirmed, latestMs, answers }: ClientView): void {
  w.text(name).varint(confirmed).varint(latestMs).varint(answers.length);
  for (const { number, latestMs: latest, index, kind, code, value } of answers) {
    w.varint(number).varint(latest).varint(index).u8(kind).text(code).blob(Buffer.from(value, "latin1"));
  }
}
