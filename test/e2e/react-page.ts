/** The pages of react.long.test.ts. They run on the server and in the browser, and throw if they show wrong data. */
import { createElement as h, StrictMode, useEffect, useState } from "react";
import { connect } from "../../shared/client/web/browser/index.js";
import { useConnection, useFollow, useWatch } from "../../shared/client/web/react/index.js";
import type { Note, Room, Team } from "./react-room.js";

const drumline = connect(async () => `/objects?token=${await (await fetch("/token")).text()}`, { timeoutMs: 240_000 });
const roomOf = (name: string) => drumline.object<typeof Room>("room", name);
const button = (id: string, onClick: () => void) => h("button", { id, onClick, type: "button" }, id);

function Count({ id, name }: { id: string; name: string }) {
  const { value, error } = useWatch(roomOf(name), "label", ":");
  if (value?.startsWith(name) === false) throw new Error(`room ${name} shows ${value}`);
  return h("p", { id }, error?.code ?? value);
}

function Rows({ name }: { name: string }) {
  const { rows } = useFollow(roomOf(name), "messages");
  if (rows.some(({ key, value }, i) => key !== i + 1 || !value.startsWith(name))) {
    throw new Error(`room ${name} shows ${JSON.stringify(rows)}`);
  }
  return h("p", { id: "rows" }, rows.map(({ value }) => value.slice(2)).join());
}

function App() {
  const { state, reason, caller } = useConnection(drumline);
  const [[name, ...later], setNames] = useState<string[]>(["a", "b"]);
  useEffect(() => void Reflect.set(globalThis, "mounts", (Reflect.get(globalThis, "mounts") ?? 0) + 1), []);
  return h(
    "div",
    null,
    h("p", { id: "state" }, `${state} ${state === "open" ? caller : reason}`),
    name && h("div", null, h(Count, { id: "count", name }), h(Count, { id: "twin", name }), h(Rows, { name })),
    button("say", () => void roomOf("a").say("clicked")),
    button("reconnect", () => drumline.reconnect()),
    button("next", () => setNames(later)),
  );
}

/** Shows texts that begin with the name of their user, or the code of an error. */
function Private({ id, texts, code }: { id: string; texts: (string | undefined)[]; code: string | undefined }) {
  const { caller } = useConnection(drumline);
  if (texts.some((text) => text?.startsWith(`${caller}:`) === false)) throw new Error(`${caller} sees ${texts}`);
  return h("p", { id }, code ?? texts.join());
}

/** Watches nothing while it has no key. */
function Title({ id, note }: { id: string; note: string | undefined }) {
  const { value, error } = useWatch(
    note === undefined ? undefined : drumline.object<typeof Note>("note", note),
    "title",
  );
  return h(Private, { id, texts: [value], code: error?.code });
}

function Portal() {
  const { state, caller } = useConnection(drumline);
  const [first, setFirst] = useState(0);
  const [called, setCalled] = useState("");
  const team = drumline.object<typeof Team>("team", "red");
  const [greeting, messages] = [useWatch(team, "greeting"), useFollow(team, "messages")];
  const notes = Array.from({ length: 40 }, (_, i) => String(first + i));
  const logIn = async (): Promise<void> => {
    drumline.reconnect();
    setCalled(
      await drumline
        .object<typeof Note>("note", "call")
        .title()
        .catch(({ code }) => code),
    );
  };
  return h(
    "div",
    null,
    h("p", { id: "state" }, `${state} ${caller}`),
    h("p", { id: "called" }, called),
    h(Title, { id: "inbox", note: caller }),
    h(Private, { id: "greeting", texts: [greeting.value], code: greeting.error?.code }),
    h(Private, { id: "messages", texts: messages.rows.map(({ value }) => value), code: messages.error?.code }),
    h(
      "div",
      { id: "list" },
      notes.map((note) => h(Title, { key: note, id: `note-${note}`, note })),
    ),
    button("reconnect", () => void logIn()),
    button("next", () => setFirst(first + 40)),
  );
}

export const APPS = { chat: h(StrictMode, null, h(App)), portal: h(StrictMode, null, h(Portal)) };
