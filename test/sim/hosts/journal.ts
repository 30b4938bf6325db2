/** A state machine that remembers every command in order, so that a test sees duplicates and reordering. */
import { text } from "node:stream/consumers";
import type { Result, SmEntry, SnapshotSink, SnapshotSource, StateMachine } from "../../../nodehost/index.js";
import type { App } from "../../../nodehost/rsm/index.js";

export interface JournalLine {
  readonly index: number;
  readonly command: string;
}

export class Journal implements StateMachine {
  #lines: JournalLine[] = [];

  update({ index, cmd }: SmEntry): Result {
    return { value: this.#lines.push({ index, command: Buffer.from(cmd).toString() }) };
  }

  lookup(): readonly JournalLine[] {
    return this.#lines;
  }

  saveSnapshot(sink: SnapshotSink): Promise<void> {
    return sink.write(Buffer.from(JSON.stringify(this.#lines)));
  }

  async recoverFromSnapshot(source: SnapshotSource): Promise<void> {
    this.#lines = JSON.parse(await text(source)) as JournalLine[];
  }

  close(): void {}
}

export const JOURNAL: App = { name: "journal", kind: "memory", create: () => new Journal() };

/** The answer of a journal to any query. */
export function linesOf(answer: unknown): readonly JournalLine[] {
  return answer as readonly JournalLine[];
}
