import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { TestObjects } from "drumline/objects/testing";
import { Conversation } from "./objects.js";

/** Puts streams that the test writes in the place of the model. */
function openAgent(t: TestContext) {
  const streams: ReadableStreamDefaultController<Uint8Array>[] = [];
  const start = (stream: (typeof streams)[number]): void => void streams.push(stream);
  const model = t.mock.method(globalThis, "fetch", async () => new Response(new ReadableStream({ start })));
  const objects = new TestObjects([Conversation]);
  const conversation = objects.object(Conversation, "alice", { caller: "alice" });
  /** Sends an event byte by byte, so that lines and characters are split. */
  const send = async (attempt: number, content: string): Promise<void> => {
    const data = content === "[DONE]" ? content : JSON.stringify({ choices: [{ delta: { content } }] });
    for (const byte of Buffer.from(`data: ${data}\r\n\r\n`)) streams[attempt - 1]?.enqueue(Uint8Array.of(byte));
    await objects.advance(0);
  };
  const log = async (): Promise<string[]> =>
    (await conversation.upTo(1000)).reverse().map(({ value }) => `${value.role}: ${value.content}`);
  return { objects, conversation, model, streams, send, log };
}

test("an attempt that times out is replaced by the next one", async (t) => {
  const { objects, conversation, send, log } = openAgent(t);
  await conversation.ask("Hello?");
  await send(1, "Good");
  assert.deepEqual(await log(), ["user: Hello?", "restart: ", "piece: Good"]);
  await assert.rejects(conversation.ask("Well?"), { code: "still answering" });
  await objects.advance(310_000);
  await send(2, "Grüß");
  await send(2, " dich");
  assert.deepEqual(await log(), ["user: Hello?", "restart: ", "piece: Grüß", "piece:  dich"]);
  await send(2, "[DONE]");
  assert.deepEqual(await log(), ["user: Hello?", "assistant: Grüß dich"]);
});

test("pieces that arrive late, from an earlier attempt or question, do not garble the answer", async (t) => {
  const { objects, conversation, log } = openAgent(t);
  objects.replaceEffect(Conversation, "answer", async ({ key, object }, question) => {
    const { write } = object(Conversation, key);
    await write(question, 2, "Good");
    await write(question, 1, "Hi");
    await write(question - 1, 3, "Bye");
    await write(question, 2, " morning");
    return await new Promise<string>(() => {});
  });
  await conversation.ask("Hello?");
  assert.deepEqual(await log(), ["user: Hello?", "restart: ", "piece: Good", "piece:  morning"]);
});

test("an answer that breaks off is not taken for the whole one", async (t) => {
  const { objects, conversation, streams, send, log } = openAgent(t);
  await conversation.ask("Hello?");
  await send(1, "Good");
  streams[0]?.close();
  await objects.advance(10_000);
  await send(2, "Hi");
  assert.deepEqual(await log(), ["user: Hello?", "restart: ", "piece: Hi"]);
});

test("a request that the model refuses is not repeated, and the conversation goes on", async (t) => {
  const { conversation, model, send, log } = openAgent(t);
  model.mock.mockImplementationOnce(async () => new Response(null, { status: 401 }));
  await conversation.ask("Hello?");
  await conversation.ask("Well?");
  await send(1, "Yes");
  await send(1, "[DONE]");
  assert.deepEqual(await log(), [
    "user: Hello?",
    "error: refused: the model answered 401",
    "user: Well?",
    "assistant: Yes",
  ]);
});

test("the page is not shown the text of a provider's error", async (t) => {
  const { objects, conversation, log } = openAgent(t);
  objects.replaceEffect(Conversation, "answer", () => Promise.reject(new Error("Incorrect API key provided: sk-1")));
  await conversation.ask("Hello?");
  await objects.advance(60_000);
  assert.deepEqual(await log(), ["user: Hello?", "error: the model did not answer"]);
});
