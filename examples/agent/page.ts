/** The page of the agent. It shows the log of the conversation, whose last rows are the pieces of the answer so far. */
import { htmlOf } from "../layout.js";

export const PAGE = htmlOf({
  title: "Agent",
  hint: `Ask something, and reload the page during the answer: it goes on. The stand-in for a model breaks off each first
  attempt, and the second one replaces it.`,
  body: `<div id="log" class="card talk" role="log" data-empty="Ask the first question."></div>
<form id="form" class="row"><input id="question" aria-label="Question" placeholder="Question" required maxlength="10000"
  autocomplete="off" autofocus><button id="ask">Ask</button></form>`,
  script: `
form.onsubmit = (event) => {
  event.preventDefault();
  problem.textContent = "";
  drumline.object("conversation", "guest").ask(question.value).then(() => form.reset(), show);
};

function add(className, text) {
  return Object.assign(log.appendChild(document.createElement("p")), { className, textContent: text });
}

try {
  let answer;
  for await (const { value: { role, content } } of drumline.follow("conversation", "guest", "log")) {
    if (role === "user") {
      add("mine", content);
      answer = add("", "…");
    } else if (role === "piece") answer.append(content);
    else answer.textContent = content;
    answer.classList.toggle("error", role === "error");
    ask.disabled = role !== "assistant" && role !== "error";
    log.scrollTop = log.scrollHeight;
  }
} catch (error) {
  show(error);
}`,
});
