/**
 * Two users share a printer by a lock (lock.ts, lease.ts). The first one lets her lease expire, and the printer refuses her
 * fencing token. `npm run example lock-service`
 */
import { isRefusal } from "drumline/objects";
import { withObjects } from "./deployment.js";
import { acquireLease } from "./lease.js";
import type { Lock } from "./lock.js";

let newestToken = 0;

/** The resource that the lock guards. It refuses an outdated fencing token. */
function print(token: number): string {
  newestToken = Math.max(newestToken, token);
  return token === newestToken ? "printed" : "refused";
}

await withObjects("lock", async (drumline) => {
  const lock = drumline.object<typeof Lock>("lock", "printer");
  const alice = await acquireLease(drumline, "printer", 600_000);
  console.log(`alice has the lock; her page is ${print(alice.token)}`);
  console.log(`bob must wait: ${await lock.acquire(600_000).catch((error) => isRefusal(error, "held"))}`);

  // Shorten her lease, so that the example need not wait for ten minutes.
  await lock.renew(alice.token, 500);
  const bob = await acquireLease(drumline, "printer", 600_000);
  console.log(`her lease has ended; bob's page is ${print(bob.token)}, her late page is ${print(alice.token)}`);
  await bob.release();
});
