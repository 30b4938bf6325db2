/** The web server of the agent. Its page asks and follows the conversation, which is named after the user. */
import { createServer, type Server } from "node:http";
import type { ObjectClient } from "drumline/objects";
import { Conversation } from "./objects.js";

const PAGE = `<!doctype html><title>Agent</title>
<div id="messages" style="white-space: pre-wrap"></div><p id="draft"></p>
<form id="form"><input id="question" aria-label="Question" required autofocus> <button>Ask</button></form>
<script type="module">
  import { connect } from "/objects/client.js";
  const drumline = connect("/objects");
  form.onsubmit = (event) => {
    event.preventDefault();
    drumline.object("conversation", "guest").ask(question.value).then(() => form.reset(), alert);
  };
  for await (const { value: { role, content } } of drumline.follow("conversation", "guest", "log")) {
    draft.textContent = role === "piece" ? draft.textContent + content : "";
    if (role !== "piece" && role !== "restart") messages.append(role + ": " + content + "\\n");
  }
</script>`;

export function agentServer(drumline: ObjectClient): Server {
  const server = createServer((_, response) =>
    response.setHeader("content-type", "text/html; charset=utf-8").end(PAGE),
  );
  // Everybody is "guest" here. A real server looks at the cookie of its login.
  drumline.attach(server, { path: "/objects", types: [Conversation], authenticate: () => "guest" });
  return server;
}
