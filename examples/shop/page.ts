/** The page of the shop. It orders through the server's routes, and watches the stock and each order that it lists. */
import { htmlOf } from "../layout.js";

export const PRODUCTS = { tea: 250, coffee: 420, cocoa: 380 };

const products = Object.keys(PRODUCTS).map(
  (sku) => `<div class="card" data-sku="${sku}"><div><h2>${sku}</h2><small>&nbsp;</small></div>
  <button>Buy</button></div>`,
);

export const PAGE = htmlOf({
  title: "Shop",
  hint: `Choose what goes wrong with the payment, and buy something. A cancelled order gives its stock and its money back.
  Open a second window to see both change.`,
  body: `<style>#shelf { display: grid; grid-template-columns: repeat(3, 1fr); gap: 10px }
  #shelf h2 { text-transform: capitalize } #shelf small { white-space: pre-line }
  #orders .row + .row { padding-top: 10px; border-top: 1px solid var(--line) } #orders small { display: block }
  #orders:empty::before { content: "No orders."; color: var(--quiet) }</style>
<div class="row"><select id="card" aria-label="Card">
  <option value="good">The card works<option value="declined">The card is declined
  <option value="flaky">The charge fails once<option value="dropped">The answer is lost
  <option value="hanging">No answer comes</select>
  <button id="restock" class="plain">Restock</button></div>
<div id="shelf">${products.join("")}</div>
<div class="row"><h2>Orders</h2><label class="quiet"><input id="onlyOpen" type="checkbox"> only open ones</label></div>
<div id="orders" class="card"></div>
<template id="line"><div class="row"><div><strong></strong><small></small></div>
  <button class="plain">Cancel</button><span></span></div></template>`,
  script: `
const money = (cents) => "$" + (cents / 100).toFixed(2);

async function request(method, path, body) {
  const response = await fetch(path, { method, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(await response.text());
  return await response.json();
}

function act(method, path, body) {
  problem.textContent = "";
  request(method, path, body).then(listOrders).catch(show);
}

async function showProduct(product) {
  const { sku } = product.dataset;
  product.querySelector("button").onclick = () =>
    act("PUT", "/orders/" + crypto.randomUUID().slice(0, 8), [[[sku, 1]], card.value, 60_000]);
  for await (const { free, cents } of drumline.object("stock", sku).watch("get")) {
    product.querySelector("small").textContent = money(cents) + "\\n" + (free > 0 ? free + " left" : "sold out");
    // Someone may have ordered.
    listOrders().catch(show);
  }
}

/** The row of each listed order, and what ends its watch. */
const rows = new Map();
let listings = 0;

async function listOrders() {
  const listing = ++listings;
  const ids = await request("GET", onlyOpen.checked ? "/orders?open" : "/orders");
  if (listing !== listings) return;
  for (const [id, { watch }] of rows) {
    if (ids.includes(id)) continue;
    watch.abort();
    rows.delete(id);
  }
  for (const id of ids.filter((id) => !rows.has(id))) {
    rows.set(id, { row: line.content.firstChild.cloneNode(true), watch: new AbortController() });
    showOrder(id, rows.get(id)).catch(show);
  }
  orders.replaceChildren(...ids.map((id) => rows.get(id).row));
}

async function showOrder(id, { row, watch: { signal } }) {
  const [title, note, cancel, pill] = row.querySelectorAll("strong, small, button, span");
  cancel.hidden = true;
  cancel.onclick = () => act("DELETE", "/orders/" + encodeURIComponent(id));
  for await (const { items, status, why, cents } of drumline.object("order", id, { signal }).watch("summary")) {
    title.textContent = items.map(([sku, count]) => count + " × " + sku).join(", ") + (cents ? ", " + money(cents) : "");
    note.textContent = "Order " + id + (why && ": " + why);
    pill.textContent = status;
    pill.className = "pill " + { open: "warn", paid: "good", cancelled: "bad" }[status];
    cancel.hidden = status !== "open";
    if (status === "open") continue;
    if (onlyOpen.checked) await listOrders();
    // A paid or cancelled order changes no more.
    return;
  }
}

restock.onclick = () => act("POST", "/stock");
onlyOpen.onchange = () => listOrders().catch(show);
for (const product of shelf.children) showProduct(product).catch(show);`,
});
