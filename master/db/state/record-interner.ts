/**
 * Interns the parts of shard records, so that equal parts are stored as one object. 300,000 shards refer to only a few
 * thousand hosts and data sets, and to a few kinds of settings. But each decoded record has its own copies of these
 * values. Without interning, the copies would take most of a master's memory. Interning changes no value.
 */
import type { ReplicaSettings } from "../../../shared/types/host-request.js";
import { type Membership, NO_MEMBERS } from "../../../shared/types/membership.js";
import type { ReplicaLocation, ShardRecord, ShardSpec } from "./types.js";

/**
 * Maximum number of interned strings and settings. When it is exceeded, the cache is cleared; parts that are already
 * shared stay shared.
 */
const KNOWN_MAX = 100_000;
const NO_PLACES: readonly ReplicaLocation[] = [];
const NO_RULES: readonly string[] = [];

type Texts = ReadonlyMap<number, string>;

/** Saves memory by making shard records share their equal strings and settings. */
export class RecordInterner {
  readonly #texts = new Map<string, string>();
  readonly #settings = new Map<string, ReplicaSettings>();

  /**
   * Returns an equal record whose parts are interned. `before` is the record that `record` replaces. Parts that are
   * identical in both records are interned already.
   */
  shard(record: ShardRecord, before: ShardRecord | undefined): ShardRecord {
    const { spec, confirmed, dataSets, bootstrap } = record;
    return {
      ...record,
      spec: spec === before?.spec ? spec : this.#spec(spec),
      confirmed: confirmed === undefined || confirmed === before?.confirmed ? confirmed : this.#membership(confirmed),
      dataSets: dataSets === before?.dataSets ? dataSets : this.#map(dataSets),
      bootstrap: bootstrap === before?.bootstrap ? bootstrap : this.#places(bootstrap),
    };
  }

  #spec(spec: ShardSpec): ShardSpec {
    const { app, region, placement } = spec;
    return {
      ...spec,
      app: this.#text(app),
      region: this.#text(region),
      settings: this.#setting(spec.settings),
      placement: placement.length === 0 ? NO_RULES : placement.map((rule) => this.#text(rule)),
    };
  }

  #membership(membership: Membership): Membership {
    const { voters, nonVotings, witnesses } = membership;
    const groups = { voters: this.#map(voters), nonVotings: this.#map(nonVotings), witnesses: this.#map(witnesses) };
    return { ...membership, ...groups };
  }

  #map(texts: Texts): Texts {
    if (texts.size === 0) return NO_MEMBERS;
    const shared = new Map<number, string>();
    for (const [id, text] of texts) shared.set(id, this.#text(text));
    return shared;
  }

  #places(places: readonly ReplicaLocation[]): readonly ReplicaLocation[] {
    if (places.length === 0) return NO_PLACES;
    return places.map(({ replicaId, hostId, dataSetId }) => {
      return { replicaId, hostId: this.#text(hostId), dataSetId: this.#text(dataSetId) };
    });
  }

  #text(text: string): string {
    return known(this.#texts, text, text);
  }

  #setting(settings: ReplicaSettings): ReplicaSettings {
    const { electionTicks, heartbeatTicks, snapshotEntries, compactionOverhead } = settings;
    return known(
      this.#settings,
      `${electionTicks} ${heartbeatTicks} ${snapshotEntries} ${compactionOverhead}`,
      settings,
    );
  }
}

function known<T>(all: Map<string, T>, key: string, value: T): T {
  const first = all.get(key);
  if (first !== undefined) return first;
  if (all.size >= KNOWN_MAX) all.clear();
  all.set(key, value);
  return value;
}
