/**
 * Random releases of one object type, and a plain model of what each release sees of the stored objects. The model knows
 * nothing of shards, baselines or scans: it migrates and fills a state whenever it is asked.
 */
import { collection, defineObject, type ObjectDefinition } from "../../../nodehost/objects.js";
import type { Random } from "../../../shared/env/env.js";

export const TYPE = "item";

/**
 * The fields that releases add are named f1, f2 and so on, and n1, n2 and so on inside `nested`. Each step of `migrate`
 * renames the label: version 2 calls it label2.
 */
export type State = { amount: number; name: string; writes: number; tag?: string; nested: Record<string, number> } & {
  [added: `f${number}`]: number;
  [label: `label${number}`]: string;
};
type Field = `${"f" | "n"}${number}`;
type Value = string | number | undefined;

interface Index {
  /** 0 for a plain function. */
  readonly version: number;
  readonly reads: "amount" | "name" | "lowerName" | "tag" | Field;
}

/** One build of the application. */
export interface Release {
  readonly id: number;
  readonly version: number;
  /** The defaults of the added fields. */
  readonly fields: Readonly<Record<Field, number>>;
  readonly indexes: Readonly<Record<string, Index>>;
  /** The added fields that a release has replaced with others. */
  readonly dropped: readonly Field[];
  /** A constant that the steps of `migrate` use. */
  readonly bias: number;
  /** The fields of release-tickets.ts. */
  readonly madeUp: readonly string[];
  /** The number of the label in `initial`, if a mistaken release has renamed it without a step. */
  readonly label?: number;
}

export const CHANGES = [
  "add a field",
  "add a nested field",
  "replace a field",
  "add an id",
  "add a time",
  "change a default",
  "migrate",
  "change a helper of migrate",
  "add an index",
  "add an index that throws",
  "change a helper of an index",
  "raise an index",
  "remove an index",
  "minify",
  "roll back",
] as const;
export type Change = (typeof CHANGES)[number];

/** The argument of the only command. `field` is a position among the fields of the release that runs it. */
export interface Edit {
  readonly op: "set" | "raise" | "drop" | "reset" | "note" | "remove";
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
    amount: { version: 1, reads: "amount" },
    name: { version: 1, reads: "name" },
  },
  dropped: [],
  bias: 0,
  madeUp: [],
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
      const read = Object.values(current.indexes).find(
        ({ reads }) => reads[0] === "f" && !history.some((one) => reads in one.fields),
      );
      return { ...release, fields: { ...current.fields, [read?.reads ?? `f${id}`]: 100 * id } };
    }
    case "add a nested field":
      return { ...release, fields: { ...current.fields, [`n${id}`]: 100 * id } };
    case "replace a field": {
      const dropped = fields.slice(0, 1);
      const kept = Object.entries(current.fields).slice(1);
      const added = { ...Object.fromEntries(kept), [`${pick(random, ["f", "n"])}${id}`]: 100 * id };
      return { ...release, fields: added, dropped: [...current.dropped, ...dropped] };
    }
    case "add an id":
      return { ...release, madeUp: [...current.madeUp, `i${id}`] };
    case "add a time":
      return { ...release, madeUp: [...current.madeUp, `${pick(random, ["t", "d"])}${id}`] };
    case "change a helper of migrate":
      return { ...release, bias: id };
    case "change a default":
      return { ...release, fields: { ...current.fields, [pick(random, fields) ?? `f${id}`]: 100 * id } };
    case "migrate":
      return { ...release, version: Math.max(...history.map(({ version }) => version)) + 1 };
    case "add an index": {
      const read = random.int(3) === 0 ? (`f${id}` as const) : reads;
      return withIndex(`i${id}`, { version: random.int(2), reads: read });
    }
    case "add an index that throws":
      return withIndex(`i${id}`, { version: 1, reads: "tag" });
    case "change a helper of an index":
      return withIndex(name, { ...index, reads });
    case "raise an index":
      return withIndex(name, { version: id + 1, reads });
    case "remove an index": {
      const { [name]: _, ...others } = current.indexes;
      return { ...release, indexes: name === "amount" ? current.indexes : others };
    }
    case "minify":
      return release;
  }
}

/** The step that converts a state to this version. */
function migrated({ bias }: Release, old: State, version: number): State {
  const { [`label${version - 1}` as const]: label = "lost", ...rest } = old;
  const state = { ...rest, [`label${version}`]: label } as State;
  if (version % 2 === 0) return { ...state, amount: 10 * state.amount + version + bias };
  // This one leaves most names as they are.
  return { ...state, name: state.name.replace("Cy", `Cy${version + bias}`) };
}

function migratedNote({ bias }: Release, value: number, version: number): number {
  return value + 1_000 * version + bias;
}

/** The versions above `from`, up to `to`. */
export function stepsBetween(from: number, to: number): number[] {
  return Array.from({ length: to - from }, (_, at) => from + at + 1);
}

export function indexValueOf({ reads }: Index, state: State): Value {
  if (reads === "tag") return (state.tag as string).length;
  if (reads === "amount" || reads === "name") return state[reads];
  return reads === "lowerName" ? state.name.toLowerCase() : parentOf(state, reads)[reads];
}

function parentOf(state: State, field: string): Record<string, number> {
  return field.startsWith("n") ? state.nested : Object(state);
}

/** Returns a copy of the state that has the release's fields, except those in `deleted`. */
function filled(state: State, { fields }: Release, deleted: readonly string[]): State {
  const copy = structuredClone(state);
  for (const [field, value] of Object.entries(fields))
    if (!deleted.includes(field)) parentOf(copy, field)[field] ??= value;
  return copy;
}

function initialOf(release: Release): State {
  return filled(
    { amount: 0, name: "", writes: 0, nested: {}, [`label${release.label ?? release.version}`]: "" } as State,
    release,
    [],
  );
}

function edit(release: Release, state: State, { op, amount, name, field: at }: Edit): void {
  const fields = Object.keys(release.fields) as Field[];
  const field = fields[at % fields.length];
  state.writes += 1;
  if (Object.values(release.indexes).some(({ reads }) => reads === "tag")) state.tag = name;
  if (op === "set") Object.assign(state, { amount, name, [`label${release.version}`]: name });
  if (field === undefined) return;
  const parent = parentOf(state, field);
  if (op === "raise") parent[field] = (parent[field] ?? 0) + 1;
  else if (op === "drop") delete parent[field];
  else if (op === "reset")
    state.nested = Object.fromEntries(Object.entries(state.nested).filter(([one]) => one !== field));
}

export function definitionOf(release: Release): ObjectDefinition {
  const { id, version, dropped } = release;
  const steps = <T>(convert: (release: Release, old: T, version: number) => T) =>
    version > 1 && {
      migrate: Object.fromEntries(stepsBetween(1, version).map((to) => [to, (old: T) => convert(release, old, to)])),
    };
  const indexes = Object.entries(release.indexes).map(([name, index]) => {
    const value = (state: State) => indexValueOf(index, state);
    return [name, index.version === 0 ? value : { version: index.version, value }] as const;
  });
  return defineObject(TYPE, {
    version,
    initial: () => initialOf(release),
    dropped: { fields: dropped.map((field) => (field.startsWith("n") ? `nested.${field}` : field)) },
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
    const state = stepsBetween(stored.version, release.version).reduce(
      (old, to) => migrated(release, old, to),
      stored.state,
    );
    return {
      state: filled(state, release, stored.deleted),
      notes: stored.notes.map(({ value, version }) =>
        stepsBetween(version, release.version).reduce((old, to) => migratedNote(release, old, to), value),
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
    const state = structuredClone(this.view(key, release).state);
    edit(release, state, given);
    this.objects.set(key, {
      version,
      state,
      deleted: [...deleted, ...Object.keys(release.fields)].filter((field) => !(field in parentOf(state, field))),
      notes: given.op === "note" ? [...notes, { value: given.amount, version }] : notes,
    });
    if (given.op === "remove") this.objects.delete(key);
  }
}
