/**
 * Checks that the indexes that a release stored give the same answers at every moment of the upgrade, and of a later
 * minified build of the same code. The shards come from the recorded backup, and run on virtual time, so that `find`
 * can be asked between any two log entries. It is never allowed to wait.
 */
import assert from "node:assert/strict";
import { createReadStream } from "node:fs";
import { join } from "node:path";
import { Readable } from "node:stream";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { rewriteSnapshotForRestore, SnapshotReader } from "../../nodehost/backups.js";
import * as objects from "../../nodehost/objects.js";
import { type FindRequest, findAcrossShards } from "../../shared/objects/find.js";
import { encodeIndexValue } from "../../shared/objects/order.js";
import { all } from "../kit/data-model.js";
import { ObjectShards } from "../kit/object-shards.js";
import { tempDir } from "../kit/temp.js";
import type { Objects } from "./bank-app.js";
import { defineDiary } from "./diary-app.js";
import { defineOffice } from "./office-app.js";
import { readRecording, recordings, unpack } from "./pack.js";

const LINE = { isUp: false };
const STEPS = 30;

/** Defines the same objects, with another source text for each index function. */
const MINIFIED: Objects = {
  ...objects,
  defineObject: ((name: string, parts: { indexes?: Record<string, object> }) => {
    const indexes = Object.entries(parts.indexes ?? {}).map(([index, given]) => {
      const { version, value = given } = Object(given);
      const minified = (s: unknown) => value(s);
      return [index, version === undefined ? minified : { version, value: minified }];
    });
    return objects.defineObject(name, {
      ...parts,
      ...(parts.indexes && { indexes: Object.fromEntries(indexes) }),
    } as never);
  }) as Objects["defineObject"],
};

const APPS = {
  desk: (library: Objects): objects.ObjectDefinition[] => Object.values(defineOffice(library, LINE)),
  diary: (library: Objects): objects.ObjectDefinition[] => [defineDiary(library, 2, LINE)],
};

/** Returns the keys and encoded values of an index, as computed from the export that the release has recorded. */
function expectedOf(definition: objects.ObjectDefinition, index: string, records: string): string[] {
  const { name, version, migrate, indexes } = definition;
  const recorded = objects.decodeValue(Buffer.from(records, "base64")) as objects.ObjectRecord[];
  const places = recorded.flatMap(({ type, key, state, version: from = version }) => {
    if (type !== name || state === undefined) return [];
    const seen = from === version ? state : Reflect.apply(migrate ?? assert.fail(), undefined, [state, from]);
    return encodeIndexValue(indexes?.[index]?.(seen as never), index) + key;
  });
  return places.sort();
}

for (const release of recordings()) {
  const { offices, diaries = [], exports } = readRecording(release);
  const keyspaces = [
    ...(offices?.keyspaces ?? []).map((recorded) => ({ ...recorded, type: "desk" as const })),
    ...diaries.map((recorded) => ({ ...recorded, type: "diary" as const })),
  ];
  if (keyspaces.length === 0) continue;

  test(`${release}: find gives the recorded answers without waiting, through the upgrade and a minified build`, async () => {
    const top = await tempDir();
    unpack(release, top, ["backup"]);
    for (const { type, shardIds, records } of keyspaces) {
      const shards = new ObjectShards(APPS[type](objects));
      const definition = shards.definitions.find(({ name }) => name === type) ?? assert.fail();
      const asks = shardIds.map((shardId) => (request: FindRequest) => shards.operate(shardId, "find", request));
      const scans = () => shardIds.map((shardId) => shards.machine(shardId).data.indexSets.all.get(type)?.scan ?? 0);
      const checkUntilScanned = async (): Promise<void> => {
        const before = scans();
        for (let step = 0; step < STEPS; step++, await shards.world.run(1)) {
          for (const index of Object.keys(definition.indexes ?? {})) {
            const hits = await all(findAcrossShards(asks, { type, index }));
            const places = hits.map(({ key, value }) => encodeIndexValue(value, index) + key);
            assert.deepEqual(places, expectedOf(definition, index, records));
            assert.ok(places.length > 0);
          }
        }
        assert.deepEqual(
          scans(),
          before.map((scan) => scan + 1),
        );
      };
      // As in a restored keyspace, no timer changes the objects.
      const sameIds = new Map(shardIds.map((shardId) => [shardId, shardId]));
      for (const { shardId, directory } of exports.filter(({ shardId }) => shardIds.includes(shardId))) {
        const file = join(top, directory, "snapshot.dls");
        const payload = new SnapshotReader(createReadStream(file), crc32, file).payload();
        const snapshot = await Readable.from(rewriteSnapshotForRestore(payload, sameIds)).toArray();
        await shards.restart(shardId, { snapshot });
      }
      await checkUntilScanned();
      shards.definitions = APPS[type](MINIFIED);
      for (const shardId of shardIds) await shards.restart(shardId);
      await checkUntilScanned();
    }
  });
}
