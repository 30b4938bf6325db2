/**
 * Compares a keyspace with the model of release-model.ts. `releases` are the builds that its hosts run: one, or two
 * during a rolling release, when each answer must be that of either build.
 *
 * A call may fail only as the manual says, and each such failure is counted under one of `FAILURES`.
 */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { DELETED_FIELDS_KEY } from "../../../nodehost/objects/state/formats/shapes.js";
import type { ObjectRecord } from "../../../nodehost/objects.js";
import { isOpError } from "../../../shared/errors.js";
import type { Mirror } from "../../kit/mirror.js";
import { indexValueOf, type Release, type ReleaseModel, TYPE, type View } from "./release-model.js";

export const FAILURES = [
  "a command of a refused object",
  "a query of a refused object",
  "a query of a renamed field",
  "find in an index that throws",
  "find in an index that not all hosts have alike",
] as const;
export type Failure = (typeof FAILURES)[number];

export const KEYS = Array.from({ length: 12 }, (_, at) => `k${at}`);

/** A keyspace, as a client sees it. */
export interface Subject {
  view(key: string): Promise<unknown>;
  /** Waits while the index is being filled. */
  find(index: string): Promise<readonly { readonly key: string; readonly value: unknown }[]>;
}

const THROWS = Symbol("throws");

export class ReleaseChecks {
  readonly #model: ReleaseModel;
  readonly #releases: readonly Release[];
  readonly #count: (failure: Failure) => void;

  constructor(model: ReleaseModel, releases: readonly Release[], count: (failure: Failure) => void) {
    this.#model = model;
    this.#releases = releases;
    this.#count = count;
  }

  /** `find` comes first, so that it meets the shards soon after a restart. */
  async calls(subject: Subject): Promise<void> {
    for (const name of new Set(this.#releases.flatMap(({ indexes }) => Object.keys(indexes))))
      await this.#find(subject, name);
    for (const key of KEYS) await this.#query(subject, key);
  }

  /** A release that renames a field without a step refuses every object that it could otherwise serve. */
  async renamed(subject: Subject): Promise<void> {
    for (const key of this.#model.objects.keys()) {
      if (this.#releases.some((release) => this.#model.isTooNew(key, release))) continue;
      await assert.rejects(subject.view(key), { code: "DL_ERR_COMMAND_FAILED", message: /looks like a rename/ });
      this.#count("a query of a renamed field");
    }
  }

  async #query(subject: Subject, key: string): Promise<void> {
    const serving = this.#releases.filter((release) => !this.#model.isTooNew(key, release));
    if (serving.length === 0) {
      await assert.rejects(subject.view(key), { code: "DL_ERR_VERSION" });
      return this.#count("a query of a refused object");
    }
    const views = serving.map((release) => ({ id: release.id, ...this.#model.view(key, release) }));
    checkOneOf(`the query of ${key}`, await subject.view(key), views);
  }

  async #find(subject: Subject, name: string): Promise<void> {
    const keys = [...this.#model.objects.keys()];
    let hits: Awaited<ReturnType<Subject["find"]>>;
    try {
      hits = await subject.find(name);
    } catch (error) {
      const failing = keys.filter((key) => this.#valuesOf(key, name).includes(THROWS));
      if (isOpError(error) && error.code === "DL_ERR_COMMAND_FAILED") {
        assert.ok(
          failing.some((key) => error.message.includes(`"${key}"`)),
          error,
        );
        return this.#count("find in an index that throws");
      }
      const isUnready = isOpError(error) && ["DL_ERR_INDEX_NOT_READY", "DL_ERR_INVALID_ARGUMENT"].includes(error.code);
      if (!isUnready || this.#isAlike(name)) throw error;
      return this.#count("find in an index that not all hosts have alike");
    }
    assert.equal(new Set(hits.map(({ key }) => key)).size, hits.length, `${name} has each object once`);
    for (const { key } of hits) assert.ok(keys.includes(key), `${name} has the removed ${key}`);
    for (const key of keys) {
      // A refused object keeps the value that it had, or is left out.
      if (this.#releases.some((release) => this.#model.isTooNew(key, release))) continue;
      checkOneOf(
        `the value of ${key} in ${name}`,
        hits.find((hit) => hit.key === key)?.value,
        this.#valuesOf(key, name),
      );
    }
  }

  /** True if all releases have the index in one version. */
  #isAlike(name: string): boolean {
    const versions = this.#releases.map(({ indexes, version }) => {
      const own = indexes[name]?.version;
      return own === 0 ? `that of type version ${version}` : own;
    });
    return new Set(versions).size === 1;
  }

  #valuesOf(key: string, name: string): unknown[] {
    return this.#releases.flatMap((release): unknown[] => {
      const index = release.indexes[name];
      if (index === undefined || this.#model.isTooNew(key, release)) return [];
      try {
        return [indexValueOf(index, this.#model.view(key, release).state)];
      } catch {
        return [THROWS];
      }
    });
  }

  /** A mirror has what a query sees. */
  mirror(mirror: Mirror): void {
    const views = this.#viewsIn(mirror);
    for (const [key, view] of views) {
      const expected = this.#releases.map((release) => this.#model.view(key, release));
      checkOneOf(`the mirror of ${key}`, view, expected);
    }
  }

  /** An archive has what is stored. */
  archive(mirror: Mirror): void {
    for (const [key, view] of this.#viewsIn(mirror)) this.#checkStored("archive", key, view);
  }

  #viewsIn({ objects }: Mirror): Map<string, View> {
    const views = [...objects]
      .filter(([name]) => name.startsWith(TYPE))
      .map(([name, { fields, rows }]) => {
        const notes = [...rows].sort(([a], [b]) => a.length - b.length || (a < b ? -1 : 1)).map(([, row]) => row.value);
        return [name.slice(TYPE.length + 1), { state: fields.state, notes } as View] as const;
      });
    this.#checkKeys(views.map(([key]) => key));
    return new Map(views);
  }

  /** An export has what is stored. */
  export(records: readonly ObjectRecord[]): void {
    this.#checkKeys(records.map(({ key }) => key));
    for (const { key, version, state, collections } of records) {
      assert.equal(version, this.#model.objects.get(key)?.version);
      const notes = collections?.["notes"]?.rows?.map(({ value }) => value) ?? [];
      this.#checkStored("export", key, { state, notes } as View);
    }
  }

  #checkStored(where: string, key: string, { state, notes }: View): void {
    const { [DELETED_FIELDS_KEY]: _, ...own } = Object(state);
    checkOneOf(`the ${where} of ${key}`, { state: own, notes }, [this.#model.stored(key)]);
  }

  #checkKeys(keys: readonly string[]): void {
    assert.deepEqual(keys.toSorted(), [...this.#model.objects.keys()].sort());
  }
}

function checkOneOf(what: string, actual: unknown, expected: readonly unknown[]): void {
  if (expected.some((one) => isDeepStrictEqual(actual, one))) return;
  const text = (value: unknown): string => (value === THROWS ? "a failure" : JSON.stringify(value));
  assert.fail(`${what} is ${text(actual)}, expected ${expected.map(text).join(" or ")}`);
}
