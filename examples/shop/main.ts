/** Runs the shop against a stand-in for the payment provider, and kills a host. `npm run example shop` */
import { setTimeout as sleep } from "node:timers/promises";
import { listen, stay, withObjects } from "../deployment.js";
import { Order, Stock } from "./objects.js";
import { PaymentsStandIn } from "./payments-stand-in.js";
import { restock, shopServer } from "./server.js";

const payments = new PaymentsStandIn();
process.env["PAYMENTS_URL"] = await listen(payments.server);

await withObjects("shop/objects", async (drumline, deployment) => {
  const url = await listen(shopServer(drumline));
  const place = async (id: string, count: number, card: string): Promise<void> => {
    const body = JSON.stringify([[["tea", count]], card, 600_000]);
    const response = await fetch(`${url}/orders/${id}`, { method: "PUT", body });
    if (!response.ok) throw new Error(await response.text());
  };
  const report = async (id: string): Promise<void> => {
    for await (const { status, why } of drumline.object(Order, id).watch("get")) {
      if (status === "open") continue;
      // The refund follows the cancellation.
      while (status === "cancelled" && payments.paidFor(id) > 0) await sleep(100);
      return console.log(`${id}: ${status}${why && ` (${why})`}, the provider keeps ${payments.paidFor(id)} cents`);
    }
  };
  const tea = drumline.object(Stock, "tea");
  await restock(drumline);

  // This customer cancels after the card was charged, and before the shop has heard of it.
  await place("changed-mind", 1, "silent");
  while (payments.paidFor("changed-mind") === 0) await sleep(100);
  console.log(
    `the page lists the open order: ${(await (await fetch(`${url}/orders?open`)).text()).includes("changed-mind")}`,
  );
  await fetch(`${url}/orders/changed-mind`, { method: "DELETE" });
  payments.breakSilence();

  deployment.kill(deployment.addresses[0] ?? "");
  await place("lost-answer", 2, "dropped");
  await place("no-money", 1, "declined");
  await place("too-many", 11, "good");
  for (const id of ["lost-answer", "no-money", "too-many", "changed-mind"]) await report(id);
  for await (const free of tea.watch("free")) if (free === 8) break;
  console.log("8 of 10 packets of tea are left");
  await stay(url);
});
