/** The page of react.long.test.ts. It runs on the server and in the browser, and throws if it shows a wrong room. */
import { createElement as h, StrictMode, useEffect, useState } from "react";
import { connect } from "../../shared/web/browser/index.js";
import { useConnection, useFollow, useWatch } from "../../shared/web/react/index.js";
import type { Room } from "./react-room.js";

const drumline = connect(async () => `/objects?token=${await (await fetch("/token")).text()}`, { timeoutMs: 240_000 });
const roomOf = (name: string) => drumline.object<typeof Room>("room", name);

function Count({ id, name }: { id: string; name: string }) {
  const { value, error } = useWatch(roomOf(name), "label", ":");
  if (value?.startsWith(name) === false) throw new Error(`room ${name} shows ${value}`);
  return h("p", { id }, Object(error).code ?? value);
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
  const button = (id: string, onClick: () => void) => h("button", { id, onClick, type: "button" }, id);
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

export const app = h(StrictMode, null, h(App));
