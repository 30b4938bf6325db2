/** The steps of record-deployment.ts for releases from 0.3 on: a keyspace of office-app.ts for each storage, and a copy. */
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { ObjectClient } from "../../nodehost/objects.js";
import { all } from "../kit/data-model.js";
import { eventually } from "../kit/wait.js";
import { everyValue } from "./bank-app.js";
import { OFFICE, type Office } from "./office-app.js";
import { apiOf, HOSTS } from "./places.js";
import { keyIn, type ObjectsPlace, SHARDS } from "./record-objects.js";
import type { RecordedOffice, RecordedOffices } from "./recording.js";

const LONG_TIMEOUT = { timeoutMs: 120_000 };
const HOUR_MS = 3_600_000;
const STORAGES = ["memory", "disk"] as const;
const COPY = "copy-of-disk";
const DOWNLOAD = "download";
/** In the other shard than the desks that ask them. */
const [OPEN_REGISTRY, CLOSED_REGISTRY] = [keyIn(1, "open"), keyIn(1, "closed")];

export class OfficeRecorder {
  readonly #place: ObjectsPlace;
  readonly #clients = new Map<string, ObjectClient>();
  readonly #desks: string[] = [];

  constructor(place: ObjectsPlace) {
    this.#place = place;
  }

  /** Writes what will be in snapshots, and restores a copy of it. The scheduler must run. */
  async begin(): Promise<void> {
    const { build, top } = this.#place;
    for (const storage of STORAGES) {
      await build.command(
        "keyspace",
        "create",
        storage,
        "--app",
        OFFICE,
        "--shards",
        `${SHARDS}`,
        "--storage",
        storage,
      );
      const drumline = await this.#connect(storage);
      await drumline.object<Office["Registry"]>("registry", CLOSED_REGISTRY).setClosed(true);
    }
    await this.#round(1);
    await build.command("backup", "create", "--download", join(top, DOWNLOAD));
    await build.command("restore", "--from", join(top, DOWNLOAD), "--keyspace", "disk", "--as", COPY);
    await build.command("keyspace", "change", "memory", "--place", "vary=machine");
  }

  /** Saves snapshots on every host, and writes what will be in logs. The backup comes next. */
  async finish(): Promise<RecordedOffices> {
    const { objects, clients, top, build } = this.#place;
    const args = objects.encodeValue([], "args");
    for (const drumline of this.#clients.values()) {
      for (const [position, { shardId }] of (await drumline.status()).entries()) {
        for (const client of clients) {
          // After a query the replica has applied everything that was answered.
          await client.callObject(
            { shardId, type: "desk", key: keyIn(position, "any"), name: "rank", args },
            LONG_TIMEOUT,
          );
          await client.requestSnapshot(shardId, { compactionOverhead: 1 }, LONG_TIMEOUT);
        }
      }
    }
    await this.#round(2);
    mkdirSync(join(top, OFFICE));
    const keyspaces: RecordedOffice[] = [];
    for (const [keyspace, drumline] of this.#clients) {
      const exported = join(OFFICE, `${keyspace}.jsonl`);
      await build.command("object", "export", keyspace, join(top, exported), "--force");
      const shardIds = (await drumline.status()).map(({ shardId }) => shardId);
      const hits = await all(drumline.find<Office["Desk"], "byParity">("desk", "byParity"));
      keyspaces.push({ keyspace, shardIds, exported, hits, records: await this.#recordsOf(drumline) });
    }
    const copy = { keyspace: COPY, of: "disk", records: await this.#recordsOf(await this.#connect(COPY)) };
    for (const drumline of this.#clients.values()) drumline.close();
    return { keyspaces, copy, download: DOWNLOAD, desks: this.#desks, closedRegistry: CLOSED_REGISTRY };
  }

  async #connect(keyspace: string): Promise<ObjectClient> {
    const connect = () => this.#place.objects.connect(HOSTS.map(apiOf), { keyspace, ...LONG_TIMEOUT });
    const drumline = await eventually(`${keyspace} is found`, connect);
    this.#clients.set(keyspace, drumline);
    return drumline;
  }

  async #recordsOf(drumline: ObjectClient): Promise<string> {
    return Buffer.from(
      this.#place.objects.encodeValue(await all(drumline.export(undefined, { force: true })), "records"),
    ).toString("base64");
  }

  async #round(round: number): Promise<void> {
    const key = keyIn(0, `desk-${round}`);
    this.#desks.push(key);
    for (const drumline of this.#clients.values()) {
      await writeRows(drumline, round);
      await leaveWork(drumline, key);
      await drumline.object<Office["Desk"]>("desk", keyIn(1, `expiring-${round}`)).expire(HOUR_MS);
    }
  }
}

async function writeRows(drumline: ObjectClient, round: number): Promise<void> {
  for (const position of [0, 1]) {
    const desk = drumline.object<Office["Desk"]>("desk", keyIn(position, "busy"));
    for (let i = 0; i < 5 + position; i++) await desk.note(`note ${round}.${i}`);
    await desk.file("shredded", round);
    if (position === 1) await desk.shred();
    await desk.file(`values ${round}`, everyValue());
  }
  const imported = { type: "desk", key: `imported-${round}` };
  await drumline.import([
    { ...imported, collection: "notes", rows: [{ key: 7, value: "imported" }] },
    { ...imported, state: { rank: 100 + round, events: [] }, collections: { notes: { last: 9 } } },
  ]);
  await drumline.object<Office["Desk"]>("desk", "removed").note("gone");
  await drumline.remove({ type: "desk", key: "removed" });
}

/** A timer, an effect and a reply come to their end. A timer, two effects and a reply stay open. */
async function leaveWork(drumline: ObjectClient, key: string): Promise<void> {
  const desk = drumline.object<Office["Desk"]>("desk", key);
  await desk.remind("soon", 0);
  await desk.remind("later", HOUR_MS);
  for (const manner of ["plain", "failing", "hanging"] as const) await desk.phone(manner);
  for (const registry of [OPEN_REGISTRY, CLOSED_REGISTRY]) await desk.apply(registry);
  await eventually("the work has begun", async () => {
    assert.deepEqual((await desk.events()).sort(), ["effect plain", "reply stamped", "timer soon"]);
    return (await drumline.object<Office["Registry"]>("registry", key).effects()) === 3;
  });
}
