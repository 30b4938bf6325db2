/** Damages each copy of a key in a real LMDB file, and checks that no read takes the damage for a result. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { LmdbKeyVerifier, openLmdb } from "./index.js";

const KEYS = Array.from({ length: 300 }, (_, i) => Buffer.from(`key/${String(i).padStart(3, "0")}`));

for (const valueBytes of [100, 5_000]) {
  test(`a flipped bit in a leaf or a branch hides no key, with values of ${valueBytes} bytes`, async (t) => {
    const directory = mkdtempSync(join(tmpdir(), "keys-"));
    t.after(() => rmSync(directory, { recursive: true }));
    const open = () => openLmdb<Buffer, Buffer>(directory, { keyEncoding: "binary" });
    const valueOfKey = (key: Buffer): Buffer => Buffer.from(key.toString("hex").padEnd(valueBytes));
    const written = await open();
    await written.batch(() => {
      for (const key of KEYS) void written.put(key, valueOfKey(key));
    });
    await written.close();
    const file = join(directory, "data.mdb");
    const intact = readFileSync(file);
    const copiesOf = (key: Buffer): number[] => {
      const found: number[] = [];
      for (let at = intact.indexOf(key); at >= 0; at = intact.indexOf(key, at + 1)) found.push(at);
      return found;
    };
    const separator = KEYS.slice(1).find((key) => copiesOf(key).length > 1) ?? assert.fail("no branch page");
    const places = [KEYS[0], KEYS[22], separator, KEYS.at(-1)].flatMap((key) => copiesOf(key ?? assert.fail()));
    const damage = new Error("damaged");
    const flips = [
      [0, 0x40],
      [0, 0x10],
      [5, 2],
      [6, 1],
    ] as const;
    for (const [place, [offset, bit]] of places.flatMap((at) => flips.map((flip) => [at, flip] as const))) {
      const bytes = Buffer.from(intact);
      bytes.writeUInt8(bytes.readUInt8(place + offset) ^ bit, place + offset);
      writeFileSync(file, bytes);
      const db = await open();
      const verify = (key: Buffer, value: Buffer): void => {
        if (!value.equals(valueOfKey(key))) throw damage;
      };
      const createVerifier = () => new LmdbKeyVerifier({ db }, { verify, damaged: () => damage });
      const verifier = createVerifier();
      // Reading a large value switches the verifier to its other way of reading.
      verifier.verifyAround(KEYS[200] ?? assert.fail());
      for (const [at, key] of KEYS.entries()) {
        if (db.get(key) === undefined) assert.throws(() => verifier.verifyAbsent(key), damage);
        // A new verifier switches in the middle of its first scan.
        const scans = [false, true].flatMap((reverse) => [verifier, createVerifier()].map((by) => ({ by, reverse })));
        for (const { by, reverse } of scans) {
          const found: Buffer[] = [];
          try {
            for (const each of by.keys(key, reverse)) if (found.push(each) === 2) break;
          } catch (error) {
            assert.equal(error, damage);
            continue;
          }
          assert.deepEqual(
            found,
            [key, KEYS[reverse ? at - 1 : at + 1] ?? []].flat(),
            `${key} ${place} ${offset} ${bit}`,
          );
        }
      }
      await db.close();
    }
  });
}
