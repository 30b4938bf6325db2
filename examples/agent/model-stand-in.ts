/**
 * A stand-in for a model server, which has no model: it streams a fixed sentence about the question. Its first attempt
 * at each question has other words, and breaks off.
 */
import { createServer, type Server } from "node:http";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

export function modelStandIn(): Server {
  const seen = new Set<string>();
  return createServer(async (request, response) => {
    const body = await json(request).catch(() => ({}));
    const { messages = [] } = body as { messages?: { content: string }[] };
    const conversation = JSON.stringify(messages);
    const isFirst = !seen.has(conversation);
    seen.add(conversation);
    const answer = `I am only a stand-in, and cannot answer "${messages.at(-1)?.content}"`;
    response.writeHead(200, { "content-type": "text/event-stream" });
    for (const content of (isFirst ? "Let me think about" : answer).split(/(?= )/)) {
      response.write(`data: ${JSON.stringify({ choices: [{ delta: { content } }] })}\n\n`);
      await sleep(80);
    }
    response.end(isFirst ? "" : "data: [DONE]\n\n");
  });
}
