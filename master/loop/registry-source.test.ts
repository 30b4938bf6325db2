/** Tests which parts of the registry are published, and when. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RegistryTable } from "../../shared/registry/index.js";
import type { PresenceQuery, RegistryView } from "../../shared/types/registry.js";
import {
  decodeRegistryRequest,
  decodeRegistryView,
  encodeRegistryRequest,
  encodeRegistryView,
} from "../../shared/wire/index.js";
import { create, facts, fresh, THREE } from "../../test/kit/db/db-fixtures.js";
import { applyMasterCommand, type MasterCommand, type MasterState } from "../db/index.js";
import {
  answerRegistryRequest,
  buildRegistryPage,
  type RegistrySource,
  RegistryUpdateBuilder,
} from "./registry-source.js";

function sourceOf(state: MasterState): RegistrySource {
  return { db: state.view(), current: { leaderOf: () => undefined } };
}

function apply(state: MasterState, command: MasterCommand): void {
  assert.equal(applyMasterCommand(state, command).code, "ok");
}

test("changes: every host once, then only changes; a shard when it is created and when its operation ends", () => {
  const state = fresh();
  const registry = new RegistryUpdateBuilder();
  const news = () => registry.news(sourceOf(state));
  assert.equal(news()?.hosts.length, 4);
  assert.equal(news(), undefined);
  apply(state, { kind: "registerHost", host: facts(2, { raftAddress: "moved:1" }), atMs: 2 });
  assert.deepEqual(
    news()?.hosts.map((host) => host.raftAddress),
    ["moved:1"],
  );
  apply(state, create());
  assert.deepEqual(
    news()?.shards.map((shard) => [shard.shardId, shard.replicas.length]),
    [[1, 3]],
  );
  assert.equal(news(), undefined, "nothing changed since");
  apply(state, { kind: "confirmMembership", entries: [{ shardId: 1, membership: THREE }], atMs: 6 });
  apply(state, { kind: "finishOperation", operationId: 1, fromStep: 0, state: "done", note: "", atMs: 6 });
  assert.equal(news()?.shards[0]?.configChangeIndex, 3);
  assert.equal(news(), undefined);
  apply(state, { kind: "removeHost", hostId: "h4", reason: "", atMs: 7 });
  assert.deepEqual(news()?.removedHostIds, ["h4"]);
});

test("a reader that gets all changes, or reads all pages, forgets what was removed", () => {
  const state = fresh();
  for (let i = 0; i < 600; i++) apply(state, create());
  const heard = new RegistryTable();
  const read = new RegistryTable();
  const registry = new RegistryUpdateBuilder();
  const hearAll = (): void => {
    for (let i = 0; i < 3; i++) heard.take(registry.turn(sourceOf(state)));
  };
  const readAll = (): void => {
    for (let after = 0, first = true; first || after !== 0; first = false) {
      const page = buildRegistryPage(sourceOf(state), after);
      read.take(page);
      after = page.nextShardId;
    }
  };
  hearAll();
  readAll();
  assert.deepEqual([heard.shards.size, read.shards.size], [600, 600]);
  for (const shardId of [1, 300, 600]) apply(state, { kind: "tombstoneShard", shardId, reason: "", atMs: 8 });
  apply(state, { kind: "removeHost", hostId: "h4", reason: "", atMs: 9 });
  hearAll();
  readAll();
  for (const table of [heard, read]) {
    assert.equal(table.shards.size, 597);
    assert.deepEqual([...table.hosts.keys()].sort(), ["h1", "h2", "h3"]);
  }
});

test("a keyspace is published as in creation immediately, and until its last shard exists", () => {
  const state = fresh();
  const registry = new RegistryUpdateBuilder();
  const creatingOf = (view?: RegistryView) => view && decodeRegistryView(encodeRegistryView(view)).creatingKeyspaces;
  registry.news(sourceOf(state));
  const { spec, places } = create() as Extract<MasterCommand, { kind: "createShard" }>;
  apply(state, { kind: "createKeyspace", spec: { ...spec, name: "main" }, shardIds: [0], atMs: 2 });
  for (const view of [
    registry.news(sourceOf(state)),
    registry.turn(sourceOf(state)),
    buildRegistryPage(sourceOf(state), 0),
  ]) {
    assert.deepEqual(creatingOf(view), ["main"]);
  }
  apply(state, { kind: "createKeyspaceShard", keyspace: "main", firstSlot: 0, places, atMs: 3 });
  const news = registry.news(sourceOf(state));
  assert.deepEqual([creatingOf(news), news?.shards.length], [undefined, 1]);
});

test("a rename and a deletion are published immediately, and a query tells what exists", () => {
  const state = fresh();
  const registry = new RegistryUpdateBuilder();
  const overBus = (view?: RegistryView) => view && decodeRegistryView(encodeRegistryView(view));
  const news = () => overBus(registry.news(sourceOf(state)));
  const ask = (query: PresenceQuery) => {
    const wanted = decodeRegistryRequest(encodeRegistryRequest(query));
    return overBus(answerRegistryRequest(sourceOf(state), wanted))?.presence;
  };
  apply(state, create());
  apply(state, { kind: "confirmMembership", entries: [{ shardId: 1, membership: THREE }], atMs: 6 });
  apply(state, { kind: "finishOperation", operationId: 1, fromStep: 0, state: "done", note: "", atMs: 6 });
  news();
  const { spec, specRevision: revision } = state.shards.get(1) ?? assert.fail();
  apply(state, { kind: "changeSpec", shardId: 1, spec: { ...spec, name: "acme" }, revision, reason: "", atMs: 7 });
  assert.equal(news()?.shards[0]?.name, "acme");
  const queries = [{ name: "acme" }, { shardId: 1 }, { shardId: 2 }, { keyspace: "acme" }];
  assert.deepEqual(queries.map(ask), ["present", "present", "absent", "absent"]);
  apply(state, { kind: "tombstoneShard", shardId: 1, reason: "", atMs: 8 });
  assert.deepEqual(news()?.deletedShardIds, [1]);
  apply(state, { kind: "forgetShards", shardIds: [1] });
  assert.equal(news(), undefined);
  assert.deepEqual(queries.map(ask), ["absent", "deleted", "absent", "absent"]);
});
