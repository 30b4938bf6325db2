/**
 * The pages of the chat. `/?room=NAME` chooses the room. `append` and `textContent` never interpret a string as HTML.
 */
import { htmlOf } from "../layout.js";

/** `problem` is HTML. */
export function loginPage(problem = ""): string {
  return htmlOf({
    title: "Chat",
    hint: "Choose any name and password. The first login under a name sets its password.",
    body: `<form id="login" class="card" method="post"><h2>Log in</h2><p class="error">${problem}</p>
  <input name="user" aria-label="Name" placeholder="Name" autocomplete="username" required maxlength="40" autofocus>
  <input name="password" aria-label="Password" type="password" placeholder="Password" autocomplete="current-password"
    required maxlength="60">
  <button>Join the chat</button></form>`,
  });
}

export const ROOM_PAGE = htmlOf({
  title: "Chat",
  hint: `Log in under another name in a private window, and write to yourself. Then change the room:
  <a href="?room=lobby">lobby</a>, <a href="?room=team">team</a>, or <a id="own">one that only you can enter</a>.`,
  body: `<div><h2 id="heading"></h2><small id="people" hidden>Here: <span id="present"></span></small></div>
<style>#log strong { display: block; font-size: 13px } #log .mine strong { display: none }</style>
<div id="log" class="card talk" role="log" data-empty="No messages yet. Write the first one."></div>
<form id="form" class="row"><input id="text" aria-label="Message" placeholder="Message" required maxlength="2000"
  autocomplete="off" autofocus><button>Send</button></form>`,
  script: `
const key = new URLSearchParams(location.search).get("room") || "lobby";
const room = drumline.object("room", key);
heading.textContent = "Room " + key;

form.onsubmit = (event) => {
  event.preventDefault();
  problem.textContent = "";
  room.say(text.value).catch(show);
  form.reset();
};

async function showPeople() {
  for await (const users of room.watch("present")) {
    present.textContent = users.join(", ");
    people.hidden = false;
  }
}

async function showMessages() {
  for await (const { value } of drumline.follow("room", key, "messages", { last: 200 })) {
    const line = log.appendChild(document.createElement("p"));
    line.appendChild(document.createElement("strong")).append(value.from + ": ");
    line.append(value.text);
    line.classList.toggle("mine", value.from === drumline.caller);
    log.scrollTop = log.scrollHeight;
  }
}

try {
  await room.here().finally(() => (own.href = "?room=" + encodeURIComponent("@" + drumline.caller)));
  // If one call is lost, the next one makes up for it.
  setInterval(() => room.here().catch(() => {}), 20_000);
  await Promise.all([showPeople(), showMessages()]);
} catch (error) {
  const messages = {
    DL_ERR_NOT_AUTHORIZED: "The room " + key + " is private. Choose another one above.",
    DL_ERR_NOT_LOGGED_IN: "Your session has ended. Reload the page to log in again.",
  };
  problem.textContent = messages[error.code] ?? error.message;
  heading.hidden = log.hidden = form.hidden = true;
}`,
});
