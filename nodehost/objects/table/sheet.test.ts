/** Every kind of sheet behaves like Maps whose keys are sorted for each scan. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { tempDir } from "../../../test/kit/temp.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { ROW_KIND } from "../state/stored-object.js";
import { DiskTable } from "./disk-table.js";
import { MemorySheet } from "./memory-sheet.js";
import type { Entry, Sheet } from "./port.js";
import { SlotCache } from "./slot-cache.js";

interface Opened {
  sheet(): Sheet<string>;
  /** Lets the sheet do what it does between changes. */
  stir(choice: number): Promise<void>;
}

const giveWay = async (): Promise<void> => {};

function inMemory(sheet: Sheet<string>): Opened {
  return { sheet: () => sheet, stir: giveWay };
}

/** Changes go on during a write, and sometimes the table is opened again. */
async function onDisk(t: TestContext): Promise<Opened> {
  const directory = await tempDir();
  const open = () => DiskTable.open(directory, new SlotCache(50_000), () => assert.fail("damaged"));
  let table = await open();
  let sheet = table.sheet(ROW_KIND);
  let writing = Promise.resolve();
  t.after(() => writing.then(() => table.close()));
  const stir = async (choice: number): Promise<void> => {
    await writing;
    if (choice > 0) writing = table.write();
    if (choice < 3) return;
    await writing;
    await table.close();
    table = await open();
    sheet = table.sheet(ROW_KIND);
  };
  return { sheet: () => sheet, stir };
}

const KINDS: Record<string, (t: TestContext) => Opened | Promise<Opened>> = {
  "in memory": () => inMemory(new MemorySheet(ROW_KIND, giveWay)),
  "in memory, with costly hashes": () => inMemory(new MemorySheet({ ...ROW_KIND, hashCost: () => 1e4 }, giveWay)),
  "on disk": onDisk,
};

const SPACES = ["a", "a.b", "b"];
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

const lineOf = ({ space, key, value }: Entry<string>): string => `${space} ${key} ${value}`;

for (const [name, open] of Object.entries(KINDS)) {
  test(`a sheet ${name} agrees with sorted Maps, and its views and hashes keep their moment`, async (t) => {
    const opened = await open(t);
    const random = seededRandom(1);
    const model = new Map(SPACES.map((space) => [space, new Map<string, string>()]));
    const newKey = (): string => `${BEGINNINGS[Math.max(0, random.int(30) - 21)]}${random.int(1_500) || ""}`;
    const change = (deletes: number): void => {
      const [space = "", key, value] = [SPACES[Math.max(0, random.int(8) - 5)], newKey(), "ÿ".repeat(random.int(4))];
      const values = model.get(space) ?? assert.fail();
      assert.equal(opened.sheet().get(space, key), values.get(key));
      if (random.int(10) < deletes) assert.equal(opened.sheet().delete(space, key), values.delete(key));
      else assert.equal(opened.sheet().set(space, key, value), values.size < values.set(key, value).size);
    };
    for (let round = 0; round < 24; round++) {
      const entries = [...model].flatMap(([space, values]) =>
        [...values].map(([key, value]) => ({ space, key, value })),
      );
      const [view, hash] = [opened.sheet().view(), opened.sheet().hash()];
      for (let i = 0; i < 300; i++) change(round < 14 ? 2 : 9);
      assert.equal(
        await hash,
        entries.reduce((sum, e) => (sum + ROW_KIND.hash(e.space, e.key, e.value)) | 0, 0),
      );
      assert.deepEqual([view.length, Array.from(view, lineOf).sort()], [entries.length, entries.map(lineOf).sort()]);
      view.close();
      for (const [space, values] of model) {
        assert.equal(opened.sheet().counts().get(space), values.size || undefined);
        const sorted = [...values.keys()].sort();
        for (let i = 0; i < 8; i++) {
          const [from, to] = [0, 1].map(() => (random.int(3) === 0 ? undefined : newKey()));
          const [reverse, limit] = [random.int(2) === 0, random.int(2) === 0 ? random.int(4) : 5_000];
          const within = sorted.filter((key) => key >= (from ?? "") && (to === undefined || key < to));
          const expected = (reverse ? within.reverse() : within).slice(0, limit);
          assert.deepEqual(opened.sheet().keys(space, { from, to, reverse }, limit), expected);
        }
      }
      await opened.stir(random.int(4));
    }
  });
}
