/** Two users log in and chat, with the client that their pages would use. `npm run example chat stay` serves the page. */
import { type BrowserClient, connect } from "drumline/browser";
import { WebSocket } from "ws";
import { listen, stay, withObjects } from "../deployment.js";
import type { Room } from "./objects.js";
import { chatServer } from "./server.js";

/** A browser would send the cookie by itself. */
async function pageOf(url: string, user: string): Promise<BrowserClient> {
  const body = new URLSearchParams({ user, password: "secret" });
  const { headers } = await fetch(url, { method: "POST", body, redirect: "manual" });
  class WithCookie extends WebSocket {
    constructor(to: string, protocol: string) {
      super(to, protocol, { headers: { cookie: headers.get("set-cookie") ?? "" } });
    }
  }
  return connect(`${url}/objects`, { WebSocket: WithCookie, timeoutMs: 120_000 });
}

await withObjects("chat/objects", async (drumline) => {
  const url = await listen(chatServer(drumline));
  const [ann, bob] = [await pageOf(url, "ann"), await pageOf(url, "bob")];
  for (const page of [ann, bob]) await page.object<typeof Room>("room", "lobby").here();
  console.log(`here: ${(await bob.object<typeof Room>("room", "lobby").present()).join(", ")}`);

  const messages = bob.follow<typeof Room, "messages">("room", "lobby", "messages");
  await ann.object<typeof Room>("room", "lobby").say("hello");
  for await (const { value } of messages) {
    console.log(`bob reads ${value.from}: ${value.text}`);
    break;
  }
  const intrusion = bob.object<typeof Room>("room", "@ann").say("boo");
  await intrusion.catch((error) => console.log(`bob in ann's own room: ${error.code}`));
  for (const page of [ann, bob]) page.close();
  await stay(url);
});
