/**
 * R15: a series of a session is applied at most once, and all replicas give it the same answer at every repetition,
 * across snapshots, restarts and evictions. Checked in two ways: by counting applications, and against a simple model
 * of the session table that processes the committed entries once (P36, P37).
 * With on-disk machines a replica may report an answer as lost, but not one that it computed itself since its last
 * start or restore.
 */
import type { SessionTable } from "../../../../nodehost/rsm/session-table.js";
import type { Result } from "../../../../nodehost/rsm/state-machine.js";
import type { EntrySession } from "../../../../shared/raft/block.js";
import { SERIES_ID_CLOSE_SESSION, SERIES_ID_OPEN_SESSION } from "../../../../shared/types/session.js";
import { outcomeText, type SessionOutcome } from "../machine.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";
import type { SimOptions } from "../options.js";

/** The whole session table of a node is compared at every index that is a multiple of this. */
const TABLE_EVERY = 4;

interface ModelSession {
  readonly clientId: string;
  readonly registeredAt: number;
  respondedTo: number;
  answers: { readonly series: number; readonly text: string }[];
}

/** The session rules, written as simply as possible. The list starts with the least recently used session. */
class Model {
  readonly #max: number;
  readonly #answersMax: number;
  #list: ModelSession[] = [];

  constructor({ sessionsMax, sessionResultsMax }: SimOptions) {
    this.#max = sessionsMax;
    this.#answersMax = sessionResultsMax;
  }

  /** Returns the expected outcome of the entry. `text` is the answer of the state machine. */
  step(entry: EntrySession, index: number, text: string): string {
    const { clientId, seriesId, respondedTo } = entry;
    const found = this.#list.find((session) => session.clientId === clientId);
    if (found === undefined) {
      if (seriesId !== SERIES_ID_OPEN_SESSION) return "DL_ERR_SESSION_NOT_FOUND";
      this.#list.push({ clientId, registeredAt: index, respondedTo: index, answers: [] });
      this.#list = this.#list.slice(-this.#max);
      return `answered ${index}:`;
    }
    this.#list = this.#list.filter((session) => session !== found);
    if (seriesId === SERIES_ID_CLOSE_SESSION) return `answered ${found.registeredAt}:`;
    this.#list.push(found);
    if (seriesId === SERIES_ID_OPEN_SESSION) return `answered ${found.registeredAt}:`;
    found.respondedTo = Math.max(found.respondedTo, respondedTo);
    found.answers = found.answers.filter(({ series }) => series > found.respondedTo);
    if (seriesId <= found.respondedTo) return "DL_ERR_SESSION_STALE";
    const known = found.answers.find(({ series }) => series === seriesId);
    if (known !== undefined) return `answered ${known.text}`;
    found.answers.push({ series: seriesId, text });
    if (found.answers.length > this.#answersMax) {
      const [lowest] = found.answers.map(({ series }) => series).sort((a, b) => a - b);
      found.respondedTo = lowest ?? found.respondedTo;
      found.answers = found.answers.filter(({ series }) => series !== lowest);
    }
    return `applied ${text}`;
  }

  /** `local`: the answers differ between replicas and are left out. */
  table(local: boolean): string {
    return this.#list
      .map(({ clientId, registeredAt, respondedTo, answers }) => {
        const texts = answers.map(({ series, text }) => (local ? series : `${series}=${text}`));
        return `${clientId} ${registeredAt} ${respondedTo} ${texts}`;
      })
      .join("; ");
  }
}

function tableText(table: SessionTable, local: boolean): string {
  const lines: string[] = [];
  for (const { clientId, registeredAt, respondedTo, results } of table.list()) {
    const answer = (r: Result | undefined): string => `${r?.value}:${r?.data?.join(",") ?? ""}`;
    const texts = [...results].map(([series, r]) => (local ? series : `${series}=${answer(r)}`));
    lines.push(`${clientId} ${registeredAt} ${respondedTo} ${texts}`);
  }
  return lines.join("; ");
}

export function sessionsApplyOnce(world: World): Invariant {
  const { ledger } = world;
  const model = new Model(world.options);
  const expected = new Map<number, { readonly outcome: string; readonly table: string }>();
  const appliedAt = new Map<string, number>();
  const { onDisk } = world.options;
  /** Answers that each node computed itself since its last start or restore, and so must still have. */
  const answeredHere = new Map<number, Set<string>>();
  /** Nodes whose table came from a snapshot and has not been compared since. */
  const restored = new Set<number>();
  let frontier = 0;

  const advance = (entry: EntrySession, index: number, outcome: SessionOutcome): void => {
    frontier = index;
    const { result } = outcome;
    const answer = result === undefined ? "" : outcomeText(outcome).slice(outcome.kind.length + 1);
    const text = model.step(entry, index, answer);
    expected.set(index, { outcome: text, table: model.table(onDisk) });
    if (outcome.result === undefined) ledger.sessionRefusals += 1;
    else if (entry.seriesId === SERIES_ID_OPEN_SESSION) ledger.sessions += 1;
    else if (outcome.kind === "answered" && entry.seriesId !== SERIES_ID_CLOSE_SESSION) ledger.sessionRepeats += 1;
  };

  const once = (node: SimNode, entry: EntrySession, index: number): void => {
    const name = `${entry.clientId}/${entry.seriesId}`;
    const known = appliedAt.get(name) ?? index;
    appliedAt.set(name, known);
    if (known === index) return;
    throw new Violation("R15", `node ${node.id} applies ${name} at ${index}, it was applied at ${known}`);
  };

  /**
   * Returns the outcome that the entry would have without lost answers. Throws if the node reports a loss that is
   * impossible.
   */
  const withoutLoss = (node: SimNode, name: string, outcome: SessionOutcome, wanted: string): string => {
    const here = answeredHere.get(node.id) ?? new Set();
    answeredHere.set(node.id, here);
    const lost = outcome.kind === "DL_ERR_SESSION_RESULT_LOST";
    if (lost && here.has(name)) throw new Violation("R15", `node ${node.id} has lost its own answer to ${name}`);
    if (outcome.kind === "applied" && outcome.result !== undefined) here.add(name);
    if (lost) ledger.faults.add("resultsLost");
    if (lost && wanted.startsWith("answered ")) return wanted;
    // The on-disk machine already held the entry and was not asked for an answer again.
    if (outcome.kind === "applied" && outcome.result === undefined && wanted.startsWith("applied ")) return wanted;
    return outcomeText(outcome);
  };

  const newTable = (node: SimNode): void => {
    restored.add(node.id);
    answeredHere.delete(node.id);
  };

  return {
    id: "R15",
    text: "a series of a session is applied once and answered alike by all",
    onStart: newTable,
    onRestore: newTable,
    onSession(node, index, entry, outcome) {
      const { session } = entry;
      if (session === undefined) return;
      if (index > frontier) advance(session, index, outcome);
      if (outcome.kind === "applied") once(node, session, index);
      const wanted = expected.get(index);
      if (wanted === undefined) throw new Violation("R15", `no entry of a session was seen at ${index}`);
      const name = `${session.clientId}/${session.seriesId}`;
      const found = onDisk ? withoutLoss(node, name, outcome, wanted.outcome) : outcomeText(outcome);
      if (found !== wanted.outcome) {
        throw new Violation("R15", `node ${node.id}: ${name} at ${index} came to ${found}, expected ${wanted.outcome}`);
      }
      if (index % TABLE_EVERY !== 0 && !restored.delete(node.id)) return;
      const table = tableText(node.applier.sessions, onDisk);
      if (table === wanted.table) return;
      throw new Violation("R15", `node ${node.id} at ${index} has sessions ${table}, expected ${wanted.table}`);
    },
  };
}
