/** One Map or Set within a draft (draft.ts). The command gets a view, which records its changes in an overlay. */
import { isMap } from "../../../shared/objects/value-kinds.js";
import { type Collection, MapView, SetView } from "../state/values/collection-views.js";
import { entriesOfCollection } from "../state/values/layered.js";
import { type Entries, Overlay } from "../state/values/overlay.js";
import { DraftPart, type DraftPartOwner } from "./draft-part.js";

/** The entries behind the view of one Map or Set. It hands out stand-ins for the objects among its keys and values. */
export class CollectionNode extends DraftPart implements Entries {
  readonly original: Collection;
  readonly standIn: MapView | SetView;
  /** Its keys are originals and not stand-ins, so that they match the keys of `original`. */
  readonly overlay: Overlay;
  readonly #owner: DraftPartOwner;
  #changedContent: Collection | undefined;

  constructor(owner: DraftPartOwner, original: Collection, parent: DraftPart, key: unknown) {
    super(parent, key);
    this.#owner = owner;
    this.original = original;
    this.overlay = new Overlay(entriesOfCollection(original));
    this.standIn = this.#viewOf(this);
  }

  #viewOf(entries: Entries): MapView | SetView {
    return isMap(this.original) ? new MapView(entries) : new SetView(entries);
  }

  get content(): Collection {
    // A property cannot be stored, so let the encoder see it.
    if (this.hasProperty()) return this.standIn;
    if (this.overlay.changeCount === 0 && !this.overlay.isCleared) return this.original;
    this.#changedContent ??= this.#viewOf(this.overlay);
    return this.#changedContent;
  }

  /** True if the view was given a property, as by `map[key] = value`. */
  hasProperty(): boolean {
    return Reflect.ownKeys(this.standIn).length > 0;
  }

  /** True if a built-in method has written to the view directly, which the overlay has not recorded. */
  wasBypassed(): boolean {
    const view = this.standIn;
    return view instanceof MapView ? MapView.wasBypassed(view) : SetView.wasBypassed(view);
  }

  get size(): number {
    return this.overlay.size;
  }

  has(key: unknown): boolean {
    return this.overlay.has(this.#owner.originalOf(key));
  }

  get(given: unknown): unknown {
    const key = this.#owner.originalOf(given);
    return this.#owner.shown(this.overlay.get(key), this, key);
  }

  set(key: unknown, value: unknown): void {
    this.#owner.checkWrite(this);
    this.#owner.put(key);
    this.#owner.put(value);
    this.overlay.set(this.#owner.originalOf(key), value);
  }

  delete(key: unknown): boolean {
    this.#owner.checkWrite(this);
    return this.overlay.delete(this.#owner.originalOf(key));
  }

  clear(): void {
    this.#owner.checkWrite(this);
    this.overlay.clear();
  }

  *keys(): Generator<unknown> {
    for (const key of this.overlay.keys()) yield this.#owner.shown(key, this, key);
  }
}
