/** Sums the carts of a shop with SQL, in a mirror that stops and continues. `npm run example mirror` */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { open } from "drumline/server";
import { mirror } from "./mirror.js";
import { Cart } from "./objects.js";

const directory = mkdtempSync(join(tmpdir(), "drumline-mirror-"));
const drumline = await open({ objects: [Cart], data: join(directory, "data"), shards: 3, changeLog: true });

async function report(when: string): Promise<void> {
  const db = new DatabaseSync(join(directory, "mirror.db"));
  // A service would stay in this loop.
  for await (const _caughtUp of mirror(drumline, db)) break;
  const sums = db.prepare("SELECT row, sum(value ->> 'count') AS count FROM rows GROUP BY row").all();
  console.log(`${when}: ${sums.map(({ row, count }) => `${count} ${row}`).join(", ")}`);
  db.close();
}

try {
  const carts = Array.from({ length: 100 }, (_, n) => drumline.object(Cart, `cart-${n}`));
  await Promise.all(carts.map((cart, n) => cart.put(`customer-${n}`, "tea", 2)));
  await report("a new mirror");
  await Promise.all(carts.slice(0, 10).map((cart) => cart.discard()));
  await Promise.all(carts.slice(0, 5).map((cart) => cart.put("alice", "coffee", 1)));
  await report("after changes while the mirror was stopped");
} finally {
  await drumline.close();
  rmSync(directory, { recursive: true });
}
