/**
 * The steps of record-deployment.ts for releases from 0.4 on: a keyspace of diary-app.ts for each storage, which takes a
 * new version of its objects, and is split twice.
 */
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { ObjectClient } from "../../nodehost/objects.js";
import { shardSupports } from "../../shared/types/features.js";
import { all } from "../kit/data-model.js";
import { eventually } from "../kit/wait.js";
import { DIARY, type Diary, type DiaryVersion } from "./diary-app.js";
import { apiOf, HOSTS } from "./places.js";
import { keyIn, type ObjectsPlace } from "./record-objects.js";
import type { RecordedDiary } from "./recording.js";

const LONG_TIMEOUT = { timeoutMs: 120_000 };
const HOUR_MS = 3_600_000;
const STORAGES = ["memory", "disk"] as const;

/** The diaries that each version writes, in both halves of the slots. Version 2 leaves the old ones untouched. */
export function diariesOf(version: DiaryVersion): string[] {
  const names = ["both", version === 1 ? "old" : "new"];
  return names.flatMap((name) => [keyIn(0, name), keyIn(1, name)]);
}

/** Each version spends as many euros on this day as its number says. */
export function dayOf(version: DiaryVersion): Date {
  return new Date(version === 1 ? "1969-07-20T20:17:40.001Z" : "2038-01-19T03:14:08.999Z");
}

export class DiaryRecorder {
  readonly #place: ObjectsPlace;
  readonly #clients = new Map<string, ObjectClient>();

  constructor(place: ObjectsPlace) {
    this.#place = place;
  }

  /** Writes with version 1. The hosts must then be restarted with version 2. */
  async begin(): Promise<void> {
    const { build, objects } = this.#place;
    for (const storage of STORAGES) {
      const keyspace = `${DIARY}-${storage}`;
      await build.command("keyspace", "create", keyspace, "--app", DIARY, "--shards", "1", "--storage", storage);
      const connect = () => objects.connect(HOSTS.map(apiOf), { keyspace, ...LONG_TIMEOUT });
      this.#clients.set(keyspace, await eventually(`${keyspace} is found`, connect));
    }
    await this.#write(1);
  }

  /** Splits each keyspace into unequal ranges, and writes with version 2. The scheduler must run. */
  async grow(): Promise<void> {
    const { build } = this.#place;
    for (const keyspace of this.#clients.keys()) {
      await build.command("keyspace", "change", keyspace, "--shards", "3", "--allow-pause", "--wait");
    }
    await this.#write(2);
  }

  /** Saves snapshots on one host only, so that the others keep their logs. The backup comes next. */
  async finish(): Promise<RecordedDiary[]> {
    const { build, objects, top, clients } = this.#place;
    mkdirSync(join(top, DIARY));
    const recorded: RecordedDiary[] = [];
    const { featureLevel } = await build.command<{ featureLevel: number }>("status");
    for (const [keyspace, drumline] of this.#clients) {
      const replaced = shardSupports(featureLevel, "replacedEffects") ? await replaceDiary(drumline) : undefined;
      const shardIds = (await drumline.status()).map(({ shardId }) => shardId);
      for (const shardId of shardIds) {
        await clients[0]?.requestSnapshot(shardId, { compactionOverhead: 1 }, LONG_TIMEOUT);
      }
      const exported = join(DIARY, `${keyspace}.jsonl`);
      await build.command("object", "export", keyspace, join(top, exported), "--force");
      const records = Buffer.from(
        objects.encodeValue(await all(drumline.export(undefined, { force: true })), "records"),
      ).toString("base64");
      const effectIds: Record<string, string[]> = {};
      for (const key of await all(drumline.keys(DIARY))) {
        effectIds[key] = (await drumline.inspect(DIARY, key)).effects?.map(({ id }) => id) ?? [];
      }
      recorded.push({ keyspace, shardIds, exported, records, effectIds, replaced });
      drumline.close();
    }
    return recorded;
  }

  async #write(version: DiaryVersion): Promise<void> {
    for (const drumline of this.#clients.values()) {
      for (const key of diariesOf(version)) {
        const diary = drumline.object<Diary>(DIARY, key);
        await diary.spend(dayOf(version), version);
        // These keep the work of version 1.
        if (version === 2 && key.startsWith("both")) continue;
        await plan(drumline, key, version);
      }
    }
  }
}

async function plan(drumline: ObjectClient, key: string, version: DiaryVersion): Promise<void> {
  const diary = drumline.object<Diary>(DIARY, key);
  await diary.plan(dayOf(version), HOUR_MS);
  await eventually("only one effect is open", async () => {
    const { effectCount, givenUpCount } = await drumline.inspect(DIARY, key);
    assert.deepEqual([effectCount, givenUpCount, await diary.events()], [1, 1, ["canceled"]]);
    return true;
  });
}

/** An import replaces a diary whose effect is open, which gives the effect up. */
async function replaceDiary(drumline: ObjectClient): Promise<RecordedDiary["replaced"]> {
  const key = "replaced";
  await plan(drumline, key, 2);
  const state = { last: dayOf(2), total: 0, events: [] };
  await drumline.import([{ type: DIARY, key, version: 2, state }], { replace: true, keepWork: false });
  const { givenUpCount = 0 } = await drumline.inspect(DIARY, key);
  assert.equal(givenUpCount, 2);
  return { key, givenUpCount };
}
