/**
 * P30: power loss at every disk operation of create, receive, prune and replace, with several outcomes each. Afterwards
 * every directory with a final name must contain a complete snapshot of the right state, every snapshot that was
 * reported as stored must exist, and the clean-up at start must remove everything else.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "../../shared/codec/crc32.js";
import { readWholeFile } from "../../shared/files/port.js";
import type { SnapshotMeta } from "../../shared/raft/message.js";
import { emptyMembership } from "../../shared/types/membership.js";
import { NEVER, textOf } from "../../test/kit/rsm/rsm-kit.js";
import { volume } from "../../test/kit/volume.js";
import { SimDisk } from "../testkit/files/sim-disk.js";
import { createSnapshotStore } from "./snapshot-store.js";
import type { SnapshotStore } from "./types.js";

const SEEDS = volume(2, 6);

function seeded(seed: number): () => number {
  let state = seed * 2654435761 + 1;
  return () => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return state / 4294967296;
  };
}

function open(disk: SimDisk): SnapshotStore {
  return createSnapshotStore({ files: disk, directory: "/snapshots", crc32 });
}

/** A state for this index that is longer than one block. */
function stateOf(index: number): string {
  return `<${index}>`.repeat(70_000);
}

function create(store: SnapshotStore, index: number, options: Options = {}): Promise<SnapshotMeta> {
  const membership = { ...emptyMembership(), voters: new Map([[1, "a"]]) };
  const { compression, external } = options;
  const header = { shardId: 7, replicaId: 1, index, term: 2, membership, compression };
  const save: Parameters<SnapshotStore["create"]>[1] = async (sink, files) => {
    if (external === true) await files.addFile(index, MACHINE_FILE, Uint8Array.of(index));
    await sink.write(Buffer.from(stateOf(index)));
    if (external === true) await files.addFile(1, EMPTY_FILE);
  };
  return store.create(header, save, NEVER);
}

interface Options {
  readonly compression?: "snappy";
  readonly external?: boolean;
}

/** Files of a machine, durable before the crash. */
const MACHINE_FILE = "/machine/large";
const EMPTY_FILE = "/machine/empty";
const MACHINE_BYTES = Buffer.from("external ".repeat(60_000));

async function machineFiles(disk: SimDisk): Promise<void> {
  await disk.makeDirectory("/machine");
  for (const [path, bytes] of [
    [MACHINE_FILE, MACHINE_BYTES],
    [EMPTY_FILE, Buffer.alloc(0)],
  ] as const) {
    const handle = await disk.open(path, { create: true });
    await handle.write(bytes, 0);
    await handle.sync();
    await handle.close();
  }
  await disk.syncDirectory("/machine");
  await disk.syncDirectory("/");
}

interface Scenario {
  readonly name: string;
  /** Runs without crashes. Returns the recorded snapshot, if there is one. */
  prepare(store: SnapshotStore): Promise<SnapshotMeta | undefined>;
  /** Runs while the power loss is injected. Resolves to the snapshots reported as stored, which must survive. */
  act(store: SnapshotStore, recorded: SnapshotMeta | undefined): Promise<readonly SnapshotMeta[]>;
}

const SCENARIOS: readonly Scenario[] = [
  {
    name: "first snapshot of a replica",
    prepare: async () => undefined,
    act: async (store) => [await create(store, 10)],
  },
  {
    name: "second snapshot beside a recorded one",
    prepare: (store) => create(store, 10),
    act: async (store) => [await create(store, 20)],
  },
  {
    name: "received snapshot",
    prepare: (store) => create(store, 10),
    act: async (store, recorded) => {
      assert.ok(recorded !== undefined);
      return [await store.receive({ replicaId: 3, onDisk: false }, recorded, store.readFile(recorded))];
    },
  },
  {
    name: "compressed snapshot with external files",
    prepare: (store) => create(store, 10, { external: true }),
    act: async (store) => [await create(store, 20, { external: true, compression: "snappy" })],
  },
  {
    name: "received snapshot with external files",
    prepare: (store) => create(store, 10, { external: true }),
    act: async (store, recorded) => {
      assert.ok(recorded !== undefined);
      return [await store.receive({ replicaId: 3, onDisk: false }, recorded, store.readFile(recorded))];
    },
  },
  {
    name: "prune",
    prepare: async (store) => {
      await create(store, 10);
      await create(store, 20);
      return create(store, 30);
    },
    act: async (store, recorded) => {
      assert.ok(recorded !== undefined);
      await store.prune(7, 1, recorded, 1);
      return [];
    },
  },
];

/** Checks that every directory with a final name contains a complete snapshot of its index, and lists them. */
async function checkFinalNames(disk: SimDisk, where: string): Promise<string[]> {
  const store = open(disk);
  const found: string[] = [];
  for (const replica of await disk.list("/snapshots")) {
    for (const name of await disk.list(`/snapshots/${replica}`)) {
      if (!/^snapshot-[0-9a-f]{16}$/.test(name)) continue;
      const index = Number.parseInt(name.slice(9), 16);
      const replicaId = Number(replica.split("-")[1]);
      const meta = {
        shardId: 7,
        replicaId,
        index,
        term: 2,
        membership: emptyMembership(),
        sizeBytes: 0,
        directory: name,
      };
      assert.equal(await textOf(store.load(meta)), stateOf(index), `${where}: ${replica}/${name}`);
      for (const { fileId, path } of await store.files(meta)) {
        const expected = fileId === index ? MACHINE_BYTES : Buffer.alloc(0);
        assert.equal(Buffer.compare(await readWholeFile(disk, path), expected), 0, `${where}: ${path}`);
      }
      found.push(`${replica}/${name}`);
    }
  }
  return found;
}

async function crashAt(scenario: Scenario, operation: number, seed: number): Promise<boolean> {
  const disk = new SimDisk();
  await machineFiles(disk);
  const store = open(disk);
  const recorded = await scenario.prepare(store);
  const first = disk.operations;
  disk.fault = ({ number }) => (number === first + operation ? "stop" : undefined);
  let answered: readonly SnapshotMeta[] = [];
  let done = false;
  const acting = scenario.act(store, recorded).then((metas) => {
    answered = metas;
    done = true;
  });
  await Promise.race([acting, disk.whenStopped()]);
  const finished = done;
  disk.crash(seeded(seed + operation * 100));
  const where = `${scenario.name}, operation ${operation}, seed ${seed}`;
  const found = await checkFinalNames(disk, where);
  const must = [...answered, ...(recorded === undefined ? [] : [recorded])];
  for (const meta of must) {
    const name = `${meta.shardId}-${meta.replicaId}/${meta.directory}`;
    assert.ok(found.includes(name), `${where}: ${name} is gone`);
  }
  const reopened = open(disk);
  await reopened.removeOrphans(new Map(must.map((meta) => [`${meta.shardId}-${meta.replicaId}`, meta])));
  const left: string[] = [];
  for (const replica of await disk.list("/snapshots")) {
    for (const name of await disk.list(`/snapshots/${replica}`)) left.push(`${replica}/${name}`);
  }
  const newest = new Map(must.map((meta) => [`${meta.shardId}-${meta.replicaId}`, meta]));
  const expected = [...newest].map(([replica, meta]) => `${replica}/${meta.directory}`).sort();
  assert.deepEqual(left.sort(), expected, `${where}: after the clean-up of a start`);
  // The next snapshot must work on this disk.
  assert.equal(await textOf(reopened.load(await create(reopened, 40))), stateOf(40));
  return finished;
}

for (const scenario of SCENARIOS) {
  test(`P30 ${scenario.name}: power loss at every disk operation leaves only complete snapshots`, async () => {
    let steps = 0;
    for (let operation = 1; ; operation++) {
      let finished = false;
      for (let seed = 0; seed < SEEDS; seed++) finished = await crashAt(scenario, operation, seed);
      if (finished) break;
      steps = operation;
    }
    assert.ok(steps >= 5, `only ${steps} operations were interrupted`);
  });
}
