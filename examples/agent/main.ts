/**
 * Asks a model, and follows its answer. `npm run example agent` uses a stand-in. For a real model, set MODEL_URL (the
 * part before /chat/completions), MODEL and MODEL_KEY.
 */
import { listen, stay, withObjects } from "../deployment.js";
import { modelStandIn } from "./model-stand-in.js";
import { Conversation } from "./objects.js";
import { agentServer } from "./server.js";

process.env["MODEL_URL"] ??= await listen(modelStandIn());

await withObjects("agent/objects", async (drumline) => {
  await drumline.object(Conversation, "guest", { caller: "guest" }).ask("What is a quorum?");
  let draft = "";
  for await (const { value } of drumline.follow(Conversation, "guest", "log", { caller: "guest" })) {
    if (value.role === "restart" && draft !== "") console.log(`an attempt broke off after: ${draft}`);
    draft = value.role === "piece" ? draft + value.content : "";
    if (value.role === "piece") console.log(`so far: ${draft}`);
    else if (value.role !== "restart") console.log(`${value.role}: ${value.content}`);
    if (value.role === "assistant" || value.role === "error") break;
  }
  await stay(await listen(agentServer(drumline)));
});
