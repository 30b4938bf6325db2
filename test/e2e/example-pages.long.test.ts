/** Uses the pages of the three example applications in Chromium, at the width of a phone, on a deployment in this process. */
import assert from "node:assert/strict";
import type { Server } from "node:http";
import { test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { open } from "../../deploy/server/index.js";
import { modelStandIn } from "../../examples/agent/model-stand-in.js";
import { Conversation } from "../../examples/agent/objects.js";
import { agentServer } from "../../examples/agent/server.js";
import { Room, Session, User } from "../../examples/chat/objects.js";
import { chatServer } from "../../examples/chat/server.js";
import { listen } from "../../examples/deployment.js";
import { Order, Stock } from "../../examples/shop/objects.js";
import { PaymentsStandIn } from "../../examples/shop/payments-stand-in.js";
import { restock, shopServer } from "../../examples/shop/server.js";
import { openBrowser, skipWithoutChromium } from "../kit/browser.js";
import { tempDir } from "../kit/temp.js";
import { HANG_MS } from "../kit/wait.js";

const WIDTH = 390;

/** A visitor of one application. */
type Visit = (path?: string) => Promise<Page>;

/** Runs `use`, and then checks what holds for every page that it has opened. */
async function withPages(browser: Browser, server: Server, use: (visit: Visit) => Promise<void>): Promise<void> {
  const url = await listen(server);
  const [pages, errors]: [Page[], unknown[]] = [[], []];
  await use(async (path = "/") => {
    const page = await browser.newPage({ viewport: { width: WIDTH, height: 760 }, isMobile: true });
    page.on("pageerror", (error) => errors.push(error)).setDefaultTimeout(HANG_MS);
    pages.push(page);
    await page.goto(url + path);
    return page;
  });
  for (const page of pages) {
    assert.equal(await page.locator("h1").count(), 1);
    assert.equal(await page.evaluate("document.documentElement.scrollWidth"), WIDTH);
    await page.close();
  }
  assert.deepEqual(errors, []);
}

async function logIn(page: Page, user: string, password: string): Promise<void> {
  await page.getByLabel("Name").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.getByRole("button").click();
}

async function useChat(visit: Visit): Promise<void> {
  const [ann, bob] = [await visit("/?room=team"), await visit("/?room=@ann")];
  assert.doesNotMatch(await ann.locator("body").innerText(), /refused|logged out/);
  await logIn(ann, "ann", "one");
  await ann.getByRole("heading", { name: "Room team" }).waitFor();
  await logIn(bob, "ann", "two");
  await bob.getByText("Wrong name or password").waitFor();
  await logIn(bob, "bob", "two");
  await bob.getByText("The room @ann is private").waitFor();
  await bob.getByRole("link", { name: "team" }).click();
  await ann.getByText("Here: ann, bob").waitFor();
  await bob.getByLabel("Message").fill("long".repeat(100));
  await bob.getByRole("button").click();
  await ann.getByText("bob: longlong").waitFor();
}

async function useShop(visit: Visit): Promise<void> {
  const [buyer, other] = [await visit(), await visit()];
  await other.locator("[data-sku=tea]", { hasText: "10 left" }).waitFor();
  await buyer.locator("[data-sku=tea]", { hasText: "10 left" }).getByRole("button").click();
  await other.locator("[data-sku=tea]", { hasText: "9 left" }).waitFor();
  await other.locator("#orders .row", { hasText: /1 × tea, \$2\.50.*paid/s }).waitFor();
  await buyer.getByLabel("Card").selectOption("declined");
  await buyer.locator("[data-sku=cocoa] button").click();
  await buyer.locator("#orders .row", { hasText: /cocoa.*declined.*cancelled/s }).waitFor();
  await buyer.getByLabel("only open ones").check();
  await buyer.locator("#orders:empty").waitFor();
  assert.equal(await buyer.locator("#problem").textContent(), "");
  assert.equal((await buyer.request.delete(new URL("/orders/unknown", buyer.url()).href)).status(), 404);
  const supply = `import("/objects/client.js").then(({ connect }) => connect("/objects").object("stock", "tea").supply(1, 1))`;
  assert.equal(await buyer.evaluate(`${supply}.catch((error) => error.code)`), "DL_ERR_NOT_AUTHORIZED");
}

async function useAgent(visit: Visit): Promise<void> {
  const [asking, other] = [await visit(), await visit()];
  await asking.getByText("live", { exact: true }).waitFor();
  await asking.getByLabel("Question").fill("Why?");
  await asking.getByRole("button").click();
  await other.getByText("Why?", { exact: true }).waitFor();
  await asking.reload();
  const answer = 'I am only a stand-in, and cannot answer "Why?"';
  for (const page of [asking, other]) {
    await page.getByText(answer).waitFor();
    await page.locator("#ask:enabled").waitFor();
    assert.deepEqual(await page.locator("#log p").allTextContents(), ["Why?", answer]);
  }
}

test("the pages of the examples", { skip: skipWithoutChromium() }, async (t) => {
  process.env["PAYMENTS_URL"] = await listen(new PaymentsStandIn().server);
  process.env["MODEL_URL"] = await listen(modelStandIn());
  const objects = [Room, Session, User, Order, Stock, Conversation];
  const drumline = await open({ objects, data: await tempDir(), shards: 1, timeoutMs: HANG_MS });
  t.after(() => drumline.close());
  const browser = await openBrowser();
  t.after(() => browser.close());
  await restock(drumline);

  await t.test("the chat logs in to the room that was asked for, and says why it refuses", () =>
    withPages(browser, chatServer(drumline), useChat),
  );
  await t.test("the shop shows stock and orders in every window, and browser clients cannot change the stock", () =>
    withPages(browser, shopServer(drumline), useShop),
  );
  await t.test("the agent's answer replaces its broken attempt, through a reload", () =>
    withPages(browser, agentServer(drumline), useAgent),
  );
});
