/**
 * Random releases of one object type, and a plain model of what each release sees of the stored objects. The model knows
 * nothing of shards, baselines or scans: it migrates and fills a state whenever it is asked.
 */
import { collection, defineObject, type ObjectDefinition } from "../../../nodehost/objects.js";
import type { Random } from "../../../shared/env/env.js";

export const TYPE = "item";

/** The fields that releases add are named f1, f2 and so on. */
export type State = { amount: number; name: string; writes: number; tag?: string } & {
  [added: `f${number}`]: number;
};
type Field = `f${number}`;
type Value = string | number | undefined;

interface Index {
  /** 0 for a plain function. */
  readonly version: number;
  readonly reads: "amount" | "name" | "lowerName" | "tag" | Field;
  /** Stands for the source text, which does not change if the release changes only a function that the index calls. */
  readonly text: string;
}

/** One build of the application. */
export interface Release {
  readonly id: number;
  readonly version: number;
  /** The defaults of the added fields. */
  readonly fields: Readonly<Record<Field, number>>;
  readonly indexes: Readonly<Record<string, Index>>;
  /** Changes the source text of all functions. */
  readonly minifier: number;
}

export const CHANGES = [
  "add a field",
  "change a default",
  "migrate",
  "add an index",
  "add an index that throws",
  "change an index",
  "change a helper",
  "raise an index",
  "remove an index",
  "minify",
  "roll back",
] as const;
export type Change = (typeof CHANGES)[number];

/** The argument of the only command. `field` is a position among the fields of the release that runs it. */
export interface Edit {
  readonly op: "set" | "raise" | "drop" | "note" | "remove";
  readonly amount: number;
  readonly name: string;
  readonly field: number;
}

/** What a query, a mirror or an export has of one object. */
export interface View {
  readonly state: State;
  readonly notes: readonly number[];
}

interface Stored {
  readonly version: number;
  readonly state: State;
  /** The fields that a release which knew them has written the object without. */
  readonly deleted: readonly string[];
  readonly notes: readonly { readonly value: number; readonly version: number }[];
}

export const FIRST_RELEASE: Release = {
  id: 0,
  version: 1,
  fields: {},
  indexes: {
    amount: { version: 1, reads: "amount", text: "amount" },
    name: { version: 1, reads: "name", text: "name" },
  },
  minifier: 0,
};

export function pick<T>(random: Random, items: readonly T[]): T {
  return items[random.int(items.length)] as T;
}

/** Returns the release that follows `current`. `history` has all releases so far, by id. */
export function nextRelease(change: Change, current: Release, history: readonly Release[], random: Random): Release {
  if (change === "roll back") return history[Math.max(0, current.id - 1 - random.int(2))] ?? current;
  const id = history.length;
  const release = { ...current, id };
  const fields = Object.keys(current.fields) as Field[];
  const name = pick(random, Object.keys(current.indexes));
  const index = current.indexes[name] as Index;
  const reads = pick(random, ["amount", "name", "lowerName", ...fields] as const);
  const withIndex = (to: string, given: Index): Release => ({
    ...release,
    indexes: { ...current.indexes, [to]: given },
  });
  switch (change) {
    case "add a field": {
      // An index that already reads the field shows that filling alone corrects its values.
      const read = Object.values(current.indexes).find(({ reads }) => reads[0] === "f" && !(reads in current.fields));
      return { ...release, fields: { ...current.fields, [read?.reads ?? `f${id}`]: 100 * id } };
    }
    case "change a default":
      return { ...release, fields: { ...current.fields, [pick(random, fields) ?? `f${id}`]: 100 * id } };
    case "migrate":
      return { ...release, version: Math.max(...history.map(({ version }) => version)) + 1 };
    case "add an index": {
      const read = random.int(3) === 0 ? (`f${id}` as const) : reads;
      return withIndex(`i${id}`, { version: random.int(2), reads: read, text: read });
    }
    case "add an index that throws":
      return withIndex(`i${id}`, { version: 1, reads: "tag", text: "tag" });
    case "change an index":
      return withIndex(name, { ...index, reads, text: `${reads} ${id}` });
    case "change a helper":
      return withIndex(name, { ...index, reads });
    case "raise an index":
      return withIndex(name, { version: id + 1, reads, text: reads });
    case "remove an index": {
      const { [name]: _, ...others } = current.indexes;
      return { ...release, indexes: name === "amount" ? current.indexes : others };
    }
    case "minify":
      return { ...release, minifier: id };
  }
}

/** The step that converts a state to this version. */
function migrated(state: State, version: number): State {
  if (version % 2 === 0) return { ...state, amount: 10 * state.amount + version };
  // This one leaves most names as they are.
  return { ...state, name: state.name.replace("Cy", `Cy${version}`) };
}

function migratedNote(value: number, version: number): number {
  return value + 1_000 * version;
}

/** The versions above `from`, up to `to`. */
function stepsBetween(from: number, to: number): number[] {
  return Array.from({ length: to - from }, (_, at) => from + at + 1);
}

export function indexValueOf({ reads }: Index, state: State): Value {
  if (reads === "tag") return (state.tag as string).length;
  return reads === "lowerName" ? state.name.toLowerCase() : state[reads];
}

function initialOf({ fields }: Release): State {
  return { amount: 0, name: "", writes: 0, ...fields };
}

function edit(release: Release, state: State, { op, amount, name, field: at }: Edit): void {
  const fields = Object.keys(release.fields) as Field[];
  const field = fields[at % fields.length];
  state.writes += 1;
  if (Object.values(release.indexes).some(({ reads }) => reads === "tag")) state.tag = name;
  if (op === "set") Object.assign(state, { amount, name });
  else if (op === "raise" && field !== undefined) state[field] = (state[field] ?? 0) + 1;
  else if (op === "drop" && field !== undefined) delete state[field];
}

export function definitionOf(release: Release): ObjectDefinition {
  const { id, version, minifier } = release;
  const named = <Run extends object>(text: string, run: Run): Run =>
    Object.assign(run, { toString: () => `${text} by minifier ${minifier}` });
  const steps = <T>(convert: (old: T, version: number) => T) =>
    version > 1 && {
      migrate: Object.fromEntries(
        stepsBetween(1, version).map((to) => [to, named("step", (old: T) => convert(old, to))]),
      ),
    };
  const indexes = Object.entries(release.indexes).map(([name, index]) => {
    const value = named(index.text, (state: State) => indexValueOf(index, state));
    return [name, index.version === 0 ? value : { version: index.version, value }] as const;
  });
  return defineObject(TYPE, {
    version,
    initial: named("initial", () => initialOf(release)),
    ...steps(migrated),
    collections: { notes: collection<number>({ ...steps(migratedNote) }) },
    indexes: Object.fromEntries(indexes),
    commands: {
      edit({ state, collections, remove }, given: Edit) {
        edit(release, state, given);
        if (given.op === "note") collections.notes.append(given.amount);
        if (given.op === "remove") remove();
        return id;
      },
    },
    queries: {
      view: ({ state, collections }) => ({
        id,
        state,
        notes: collections.notes.list({ limit: 1_000 }).map(({ value }) => value),
      }),
    },
  });
}

export class ReleaseModel {
  readonly objects = new Map<string, Stored>();

  isTooNew(key: string, release: Release): boolean {
    return (this.objects.get(key)?.version ?? 0) > release.version;
  }

  /** What the release sees of an object. It sees an object that is too new for it as stored. */
  view(key: string, release: Release): View {
    const stored = this.objects.get(key);
    if (stored === undefined) return { state: initialOf(release), notes: [] };
    if (this.isTooNew(key, release)) return this.stored(key);
    const filled = Object.entries(release.fields).filter(([field]) => !stored.deleted.includes(field));
    const state = stepsBetween(stored.version, release.version).reduce(migrated, stored.state);
    return {
      state: { ...Object.fromEntries(filled), ...state },
      notes: stored.notes.map(({ value, version }) =>
        stepsBetween(version, release.version).reduce(migratedNote, value),
      ),
    };
  }

  stored(key: string): View {
    const { state, notes } = this.objects.get(key) as Stored;
    return { state, notes: notes.map(({ value }) => value) };
  }

  apply(key: string, release: Release, given: Edit): void {
    const { version } = release;
    const { deleted = [], notes = [] } = this.objects.get(key) ?? {};
    const state = { ...this.view(key, release).state };
    edit(release, state, given);
    this.objects.set(key, {
      version,
      state,
      deleted: [...deleted, ...Object.keys(release.fields)].filter((field) => !(field in state)),
      notes: given.op === "note" ? [...notes, { value: given.amount, version }] : notes,
    });
    if (given.op === "remove") this.objects.delete(key);
  }
}
