/** The page of the chat. `/?room=NAME` chooses the room. `append` and `textContent` never take a text for HTML. */
export const PAGE = `<!doctype html><title>Chat</title>
<body style="font: 16px system-ui; max-width: 40em; margin: 2em auto; overflow-wrap: anywhere">
<form id="login" method="post" hidden><input name="user" placeholder="Name" required maxlength="40">
  <input name="password" type="password" placeholder="Password" required> <button>Log in</button></form>
<p>Connection: <b id="state"></b>. Here: <b id="present"></b></p><div id="log"></div>
<form id="form"><input id="text" aria-label="Message" required maxlength="2000" size="50"> <button>Send</button></form>
<script type="module">
  import { connect } from "/objects/client.js";
  const key = new URLSearchParams(location.search).get("room") ?? "lobby";
  const drumline = connect("/objects", { onState: (now) => { state.textContent = now; login.hidden = now !== "refused"; } });
  const room = drumline.object("room", key, { timeoutMs: 240_000 });
  form.onsubmit = (event) => { event.preventDefault(); room.say(text.value).catch(alert); form.reset(); };
  await room.here();
  setInterval(() => room.here(), 20_000);
  (async () => { for await (const users of room.watch("present")) present.textContent = users.join(", "); })();
  for await (const { value } of drumline.follow("room", key, "messages", { after: Math.max(0, await room.size() - 200) })) {
    log.appendChild(document.createElement("p")).append(value.from + ": " + value.text);
    form.scrollIntoView();
  }
</script>`;
