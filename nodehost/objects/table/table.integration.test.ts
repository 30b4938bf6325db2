/** Every kind of table behaves like Maps whose keys are sorted for each scan. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { tempDir } from "../../../test/kit/temp.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { ROW_CODEC } from "../state/formats/stored-object.js";
import { DiskStore } from "./disk-store.js";
import { MemoryRowTable } from "./memory-row-table.js";
import { MemoryObjectTable } from "./object-table.js";
import { latin1Of, type Table, type TableEntry } from "./port.js";
import { TableCache } from "./table-cache.js";

interface Opened {
  table(): Table<string>;
  /** Lets the table do what it does between changes. */
  stir(choice: number): Promise<void>;
}

function inMemory(table: Table<string>): Opened {
  return { table: () => table, stir: async () => {} };
}

/** Changes continue during a write, and sometimes the table is opened again. */
async function onDisk(t: TestContext): Promise<Opened> {
  const directory = await tempDir();
  const open = () => DiskStore.open(directory, new TableCache(50_000), () => assert.fail("damaged"));
  let store = await open();
  let table = store.table(ROW_CODEC);
  let writing = Promise.resolve();
  t.after(() => writing.then(() => store.close()));
  const stir = async (choice: number): Promise<void> => {
    await writing;
    if (choice > 0) writing = store.write();
    if (choice < 3) return;
    await writing;
    await store.close();
    store = await open();
    table = store.table(ROW_CODEC);
  };
  return { table: () => table, stir };
}

const KINDS: Record<string, (t: TestContext) => Opened | Promise<Opened>> = {
  "of rows in memory": () => inMemory(new MemoryRowTable(ROW_CODEC)),
  "of objects in memory": () => {
    const hashEncoded = (prefix: string, key: string, bytes: Uint8Array) =>
      ROW_CODEC.hash(prefix, key, latin1Of(bytes));
    return inMemory(new MemoryObjectTable({ ...ROW_CODEC, hashEncoded }, new TableCache(50_000)));
  },
  "on disk": onDisk,
};

const PREFIXES = ["a", "a.b", "b"];
const BEGINNINGS = [
  "",
  "\u0000",
  "é",
  "\uffff",
  "\ue000",
  "😀",
  "€".repeat(700),
  `${"€".repeat(700)}😀`,
  "x".repeat(1_790),
];

const lineOf = ({ prefix, key, value }: TableEntry<string>): string => `${prefix} ${key} ${value}`;

for (const [name, open] of Object.entries(KINDS)) {
  test(`a table ${name} agrees with sorted Maps, and its views and hashes ignore later changes`, async (t) => {
    const opened = await open(t);
    const random = seededRandom(1);
    const model = new Map(PREFIXES.map((prefix) => [prefix, new Map<string, string>()]));
    const newKey = (): string => `${BEGINNINGS[Math.max(0, random.int(30) - 21)]}${random.int(1_500) || ""}`;
    const change = (deletes: number): void => {
      const [prefix = "", key, value] = [PREFIXES[Math.max(0, random.int(8) - 5)], newKey(), "ÿ".repeat(random.int(4))];
      const values = model.get(prefix) ?? assert.fail();
      assert.equal(opened.table().get(prefix, key), values.get(key));
      if (random.int(10) < deletes) assert.equal(opened.table().delete(prefix, key), values.delete(key));
      else assert.equal(opened.table().set(prefix, key, value), values.size < values.set(key, value).size);
    };
    for (let round = 0; round < 24; round++) {
      const entries = [...model].flatMap(([prefix, values]) =>
        [...values].map(([key, value]) => ({ prefix, key, value })),
      );
      const [view, hash] = [opened.table().view(), opened.table().hash()];
      for (let i = 0; i < 300; i++) change(round < 14 ? 2 : 9);
      assert.equal(
        await hash,
        entries.reduce((sum, e) => (sum + ROW_CODEC.hash(e.prefix, e.key, e.value)) | 0, 0),
      );
      const lines = Array.from(view, (entry) => lineOf({ ...entry, value: latin1Of(entry.value) }));
      assert.deepEqual([view.length, lines.sort()], [entries.length, entries.map(lineOf).sort()]);
      view.close();
      for (const [prefix, values] of model) {
        assert.equal(opened.table().counts().get(prefix), values.size || undefined);
        const sorted = [...values.keys()].sort();
        for (let i = 0; i < 8; i++) {
          const [from, to] = [0, 1].map(() => (random.int(3) === 0 ? undefined : newKey()));
          const [reverse, limit] = [random.int(2) === 0, random.int(2) === 0 ? random.int(4) : 5_000];
          const within = sorted.filter((key) => key >= (from ?? "") && (to === undefined || key < to));
          const expected = (reverse ? within.reverse() : within).slice(0, limit);
          assert.deepEqual(opened.table().keys(prefix, { from, to, reverse }, limit), expected);
        }
      }
      await opened.stir(random.int(4));
    }
  });
}
