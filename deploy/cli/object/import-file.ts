/**
 * Imports a file of objects in two passes: a dry run, and then the actual import.
 *
 * Invariant: nothing is written unless every line has passed all checks, including the hosts' checks.
 */

import { crc32 } from "node:zlib";
import {
  type ImportCounts,
  type ImportOptions,
  type ObjectClient,
  type ObjectRecord,
  valueToJson,
} from "../../../nodehost/objects.js";
import { hashKeyToSlot } from "../../../shared/codec/slots.js";
import { errorDetailOf, isOpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { pluralize } from "../../../shared/text/count.js";
import type { ProgressPrinter } from "../common/progress.js";
import { readObjectLines } from "./lines.js";

/** A file of objects, one per line, that is being imported. */
export class ImportFile {
  readonly #file: string;
  readonly #types: readonly string[] | undefined;
  readonly #progress: ProgressPrinter | undefined;
  /** The number of the line that was read last. */
  #number = 0;
  /** The number of objects that the first pass has checked. */
  checked = 0;
  /** The number of objects that the first pass has left out because of their type. */
  leftOut = 0;

  /** Without `types` all lines are imported. */
  constructor(file: string, types: readonly string[] | undefined, progress?: ProgressPrinter) {
    if (types?.length === 0) throw invalidArgument("--type is empty, expected the names of types, separated by commas");
    this.#file = file;
    this.#types = types;
    this.#progress = progress;
  }

  async importWith(
    client: Pick<ObjectClient, "import">,
    { dryRun = false, ...given }: Pick<ImportOptions, "replace" | "keepWork" | "dropRows" | "dryRun">,
    warn: (text: string) => void,
    onSkipped: NonNullable<ImportOptions["onSkipped"]>,
  ): Promise<ImportCounts> {
    const placeOf = (): string => `${this.#file}, line ${this.#number}`;
    // Print each warning only once, because the second pass repeats most warnings of the first.
    const warned = new Set<string>();
    const onWarning = (text: string): void => {
      if (!warned.has(text)) warn(text);
      warned.add(text);
    };
    const options = { ...given, placeOf, onWarning, onSkipped };
    try {
      const counts = await client.import(this.#firstPass(), { ...options, dryRun: true });
      if (dryRun) return counts;
    } catch (error) {
      if (!isOpError(error) || error.reason !== "unknownRecordType") throw error;
      throw invalidArgument(
        `${errorDetailOf(error)}. Add the type to the hosts' module, or choose the other types with --type`,
      );
    }
    return await client.import(this.#secondPass(), options);
  }

  async *#firstPass(): AsyncGenerator<ObjectRecord> {
    const types = new Set<string>();
    const seen = new SeenObjects();
    for await (const { record, number } of readObjectLines(this.#file)) {
      this.#number = number;
      this.#progress?.(() => `checked ${pluralize(this.checked, "object")} so far`);
      types.add(record.type);
      const isObject = record.state !== undefined;
      if (!this.#isChosen(record)) {
        if (isObject) this.leftOut += 1;
        continue;
      }
      const other = isObject ? seen.add(record, number) : undefined;
      if (other !== undefined) {
        const what = `${record.type} ${JSON.stringify(record.key)}`;
        throw invalidArgument(
          `${this.#file}, line ${number}: line ${other} has another ${what}, expected each object once`,
        );
      }
      yield record;
      if (isObject) this.checked += 1;
    }
    const missing = this.#types?.find((type) => !types.has(type));
    if (missing === undefined) return;
    throw invalidArgument(
      `--type has ${JSON.stringify(missing)}, but ${this.#file} has only: ${[...types].join(", ") || "nothing"}`,
    );
  }

  async *#secondPass(): AsyncGenerator<ObjectRecord> {
    const lines = this.#number;
    for await (const { record, number } of readObjectLines(this.#file)) {
      this.#number = number;
      this.#progress?.(() => `importing line ${number} of ${lines}`);
      if (this.#isChosen(record)) yield record;
    }
  }

  #isChosen({ type }: ObjectRecord): boolean {
    return this.#types?.includes(type) ?? true;
  }
}

/**
 * Detects two lines that describe the same object but differ in content. An import would silently drop one of them.
 * This class stores only checksums, not the objects' states.
 */
class SeenObjects {
  /**
   * Holds each object's index into `#numbers` and `#checksums`. The outer Map is keyed by the hash slot of the object's
   * key, and the inner Map by the object's type and key. There are two levels because a single Map could not hold more
   * than 16 million objects.
   */
  readonly #places = new Map<number, Map<string, number>>();
  readonly #numbers: number[] = [];
  readonly #checksums: number[] = [];

  /**
   * Remembers the record of line `number`. If an earlier line has the same type and key but other content, returns the
   * number of that line. Returns undefined if there is no such conflict.
   */
  add(record: ObjectRecord, number: number): number | undefined {
    const slot = hashKeyToSlot(record.key);
    const places = this.#places.get(slot) ?? new Map<string, number>();
    this.#places.set(slot, places);
    const name = `${record.type} ${record.key}`;
    // Replace undefined by null, for speed. JSON has no undefined, so `valueToJson` takes a slow path for a record that
    // contains undefined. Without the replacement, every record would take that path.
    const checksum = crc32(valueToJson({ ...record, version: record.version ?? null, wakeAt: record.wakeAt ?? null }));
    const place = places.get(name);
    if (place !== undefined) return this.#checksums[place] === checksum ? undefined : this.#numbers[place];
    places.set(name, this.#numbers.length);
    this.#numbers.push(number);
    this.#checksums.push(checksum);
    return undefined;
  }
}
