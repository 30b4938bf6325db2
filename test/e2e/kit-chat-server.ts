/**
 * The web server of the chat example as a process: `kit-chat-server.js HOSTS PORT`. It has short heartbeats, and prints
 * the counts of its pages when they change.
 */
import { once } from "node:events";
import { chatServer } from "../../examples/chat/server.js";
import { connect, type ObjectClient } from "../../nodehost/objects.js";
import { HANG_MS } from "../kit/wait.js";

const [hosts = "", port = ""] = process.argv.slice(2);
process.on("disconnect", () => process.exit());
const drumline = await connect(hosts, { timeoutMs: HANG_MS });
const attach: ObjectClient["attach"] = drumline.attach.bind(drumline);
drumline.attach = (server, options) => {
  const attachment = attach(server, { ...options, heartbeatMs: 4_000 });
  let last = "";
  setInterval(() => {
    const line = JSON.stringify({ event: "stats", ...attachment.stats() });
    if (line !== last) console.log(line);
    last = line;
  }, 50);
  return attachment;
};
await once(chatServer(drumline).listen(Number(port), "127.0.0.1"), "listening");
console.log(JSON.stringify({ event: "ready" }));
