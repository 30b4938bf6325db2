/** A page arrives without its client, a stream ends with its object or at `cancel`, and errors keep their cause. */
import assert from "node:assert/strict";
import { inspect } from "node:util";
import { defineObject } from "drumline/objects";
import { open } from "drumline/server";
import OpenAI from "openai";
import { eventually, finish, json, mockProvider } from "./kit.mjs";

let streams = 0;
const port = await mockProvider((request, body, response) => {
  if (request.url === "/models") return json(response, 200, { object: "list", data: [{ id: "small" }] });
  if (JSON.parse(body).model === "broken") return request.socket.destroy();
  streams += 1;
  response.writeHead(200, { "content-type": "text/event-stream" });
  const chunk = `data: ${JSON.stringify({ choices: [{ delta: { content: "word " } }] })}\n\n`;
  const timer = setInterval(() => response.write(chunk.repeat(20)), 5);
  response.on("close", () => {
    clearInterval(timer);
    streams -= 1;
  });
});
const openai = new OpenAI({ apiKey: "sk-secret", baseURL: `http://127.0.0.1:${port}`, maxRetries: 0 });

const Chat = defineObject("chat", {
  initial: () => ({ words: 0, models: undefined, end: undefined }),
  internal: ["append"],
  commands: {
    begin({ start }, effect, model) {
      start(effect, model);
    },
    append({ state }) {
      state.words += 1;
    },
    stop({ cancel }) {
      cancel("answer");
    },
    erase({ remove }) {
      remove();
    },
  },
  queries: { read: ({ state }) => state },
  effects: {
    models: {
      run: () => openai.models.list(),
      done({ state }, page) {
        state.models = page;
      },
    },
    answer: {
      async run({ object, key, signal }, model) {
        const stream = await openai.chat.completions.create({ model, messages: [], stream: true }, { signal });
        for await (const _ of stream) await object(Chat, key).append();
      },
      failed({ state }, { outcome, code }) {
        state.end = [outcome, code];
      },
    },
  },
});

const drumline = await open({ objects: [Chat], data: "data", shards: 2 });
const chat = (key) => drumline.object(Chat, key);
const hasWords = (key) => eventually(async () => (await chat(key).read()).words > 3);

await chat("list").begin("models");
const page = await eventually(async () => (await chat("list").read()).models);
assert.deepEqual(page.data, [{ id: "small" }]);
assert.doesNotMatch(inspect(page, { depth: null }), /sk-secret/);

await chat("stopped").begin("answer", "small");
await hasWords("stopped");
await chat("stopped").stop();
assert.deepEqual(await eventually(async () => (await chat("stopped").read()).end), ["unknown", "canceled"]);
await eventually(() => streams === 0);

await Promise.all(
  Array.from({ length: 20 }, async (_, n) => {
    await chat(`erased${n}`).begin("answer", "small");
    await hasWords(`erased${n}`);
    await chat(`erased${n}`).erase();
  }),
);
await eventually(() => streams === 0);
const keys = [];
for await (const key of drumline.keys(Chat)) keys.push(key);
assert.deepEqual(keys.sort(), ["list", "stopped"]);

await chat("cut").begin("answer", "broken");
const listed = async () => JSON.stringify(await drumline.errors({}));
await eventually(async () => (await listed()).includes("Connection error"));
assert.match(await listed(), /UND_ERR_SOCKET|ECONNRESET/);
await finish(drumline);
