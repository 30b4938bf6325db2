/** Calls a model over the chat completions API of OpenAI, which most providers and local model servers offer. */
import { Refusal } from "drumline/objects";

/** Yields the pieces of the answer. Throws if the answer breaks off. */
export async function* complete(messages: readonly object[], signal: AbortSignal): AsyncGenerator<string> {
  const { MODEL_URL, MODEL_KEY, MODEL } = process.env;
  const headers = { "content-type": "application/json", authorization: `Bearer ${MODEL_KEY}` };
  const body = JSON.stringify({ model: MODEL, messages, stream: true, max_tokens: 4000 });
  const response = await fetch(`${MODEL_URL}/chat/completions`, { method: "POST", headers, body, signal });
  if ([400, 401, 403, 404].includes(response.status)) throw new Refusal(`the model answered ${response.status}`);
  if (!response.ok || response.body === null) throw new Error(`the model answered ${response.status}`);
  let rest = "";
  for await (const chunk of response.body.pipeThrough(new TextDecoderStream())) {
    const lines = (rest + chunk).split("\n");
    rest = lines.pop() ?? "";
    for (const data of lines.filter((line) => line.startsWith("data:")).map((line) => line.slice(5).trim())) {
      if (data === "[DONE]") return;
      const piece = JSON.parse(data).choices[0]?.delta.content;
      if (piece) yield piece;
    }
  }
  throw new Error("the answer broke off");
}
