/**
 * Imports a file of objects in two passes: a dry run, and then the actual import.
 *
 * Invariant: nothing is written unless every line has passed all checks, including the hosts' checks.
 */

import type { ImportCounts, ImportOptions, ObjectClient, ObjectRecord } from "../../../nodehost/objects.js";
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
    for await (const { record, number } of readObjectLines(this.#file)) {
      this.#number = number;
      this.#progress?.(() => `checked ${pluralize(this.checked, "object")} so far`);
      types.add(record.type);
      const isObject = record.state !== undefined;
      if (!this.#isChosen(record)) {
        if (isObject) this.leftOut += 1;
        continue;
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
