/**
 * Compares what readers of the change feed have got from `migrate` with what the runner's code makes of the same stored
 * values (state/stores/feed-fingerprints.ts). The comparison starts over whenever a replica becomes the runner, because
 * its code may be different. It ends at the first difference, which makes the feed deliver the type again. On its way,
 * it removes the fingerprints of values that have changed since.
 */
import { isOpError } from "../../../shared/errors.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { decodeRowKey } from "../../../shared/objects/order.js";
import { EXACT_ENCODING, encodeWith } from "../../../shared/objects/value.js";
import type { AppInvoker } from "../commands/app-invoker.js";
import { commitEntry, type ReplicaPort } from "../ports/replica-port.js";
import {
  bytesOfRow,
  collectionMetadataOf,
  fallbackTypeVersionOf,
  type StoredObject,
  valueOfRow,
  versionOfRow,
} from "../state/formats/stored-object.js";
import {
  encodeFingerprintsEntry,
  type FeedItem,
  type Fingerprint,
  feedItemOf,
  fingerprintOf,
  type StoredFingerprint,
} from "../state/stores/feed-fingerprints.js";

/** A step of the comparison ends when it reaches one of these limits. */
const STEP = { fingerprints: 512, ms: 5 };
/** Stands for the output of a `migrate` that throws. No value has an empty encoding. */
const FAILED = new Uint8Array(0);

/** Compares a shard's fingerprints with this replica's code. Only the runner may use it. */
export class FeedComparer {
  readonly #replica: ReplicaPort;
  readonly #application: AppInvoker;
  /** For each definition, the id of the last compared fingerprint, or null when the comparison has ended. */
  #progress = new WeakMap<ObjectDefinition, string | null>();
  #term: number | undefined;
  /** The step whose entry is in flight. The background job and the requests of readers share it. */
  #running: Promise<void> | undefined;

  constructor(replica: ReplicaPort, application: AppInvoker) {
    this.#replica = replica;
    this.#application = application;
  }

  /** Must be called while another replica is the runner, because its code may add fingerprints. */
  reset(): void {
    this.#progress = new WeakMap();
  }

  /** Takes the next step, if one is left. Resolves to true if the comparison has ended for these types. */
  async advance(types?: readonly string[]): Promise<boolean> {
    const term = this.#replica.leader()?.term;
    if (term !== this.#term) this.reset();
    this.#term = term;
    for (const definition of this.#replica.machine.definitions.values()) {
      if (this.#progress.get(definition) === null || types?.includes(definition.name) === false) continue;
      this.#running ??= this.#step(definition).finally(() => {
        this.#running = undefined;
      });
      await this.#running;
      this.#replica.checkReadable();
      if (this.#progress.get(definition) !== null) return false;
    }
    return true;
  }

  async #step(definition: ObjectDefinition): Promise<void> {
    const { machine, env } = this.#replica;
    const { fingerprints } = machine.data;
    const [progress, type] = [this.#progress, definition.name];
    const page = fingerprints.list(type, progress.get(definition) ?? "", STEP.fingerprints);
    const epoch = machine.changeLog === undefined ? undefined : fingerprints.epochOf(type);
    const endMs = env.now() + STEP.ms;
    const [differing, obsolete]: [Fingerprint[], StoredFingerprint[]] = [[], []];
    let last = page.length < STEP.fingerprints ? null : (page.at(-1)?.id ?? null);
    for (const known of page) {
      const current = known.epoch === epoch ? this.#currentOf(definition, feedItemOf(known.id)) : undefined;
      if (current?.input !== known.input) obsolete.push(known);
      else if (current.output !== known.output) differing.push(current);
      if (differing.length === 0 && env.now() <= endMs) continue;
      last = differing.length > 0 ? null : known.id;
      break;
    }
    if (differing.length + obsolete.length > 0)
      await commitEntry(this.#replica, encodeFingerprintsEntry(type, differing, obsolete));
    progress.set(definition, last);
  }

  /** Returns the fingerprint that this code gives the item, or undefined if the item is gone. */
  #currentOf(definition: ObjectDefinition, item: FeedItem): Fingerprint | undefined {
    const { machine } = this.#replica;
    const object = machine.find(definition.name, item.key);
    const stored = object && this.#storedOf(object, item);
    if (object === undefined || stored === undefined) return undefined;
    const application = this.#application;
    const convert = (): Uint8Array => {
      const { key, collection } = item;
      if (collection === "")
        return encodeWith(application.feedStateOf(definition, object, machine.shapes), "state", EXACT_ENCODING);
      const row = { key: decodeRowKey(item.row), bytes: stored.bytes, from: stored.version };
      return application.migratedRow(definition, { type: definition.name, key, collection }, row);
    };
    try {
      // Code that does not convert the value, as after a rollback, delivers it as it is stored.
      const output = stored.version < definition.version ? application.unstored.collect(convert).value : stored.bytes;
      return fingerprintOf(item, stored, output);
    } catch (error) {
      if (!isOpError(error)) throw error;
      return fingerprintOf(item, stored, FAILED);
    }
  }

  #storedOf(object: StoredObject, { collection, row }: FeedItem) {
    if (collection === "") return { version: object.version, bytes: encodeWith(object.state, "state", EXACT_ENCODING) };
    const head = collectionMetadataOf(object, collection);
    const text = head && this.#replica.machine.data.row(head.id, row);
    if (text === undefined) return undefined;
    return { version: versionOfRow(text, fallbackTypeVersionOf(object)), bytes: bytesOfRow(valueOfRow(text)) };
  }
}
