/**
 * The dashboard: shows the page given in the URL after `#`, and refreshes it every two seconds. It is read-only.
 * master/api/dashboard/dashboard-queries.ts defines the queries. If this page's master becomes
 * unreachable, the same page of another master is opened.
 */
import { readCurve } from "./curves.js";
import { hostPage, shardPage } from "./details.js";
import { h, show } from "./dom.js";
import { clearHeader, showHeader, showNoAnswer } from "./header.js";
import { keyspacesPage } from "./keyspaces.js";
import { eventsPage, hostsPage, operationsPage, shardsPage } from "./lists.js";
import { loadPage } from "./load.js";
import { masters, mastersPage } from "./masters.js";
import { overviewPage } from "./overview.js";

const EVERY_MS = 2_000;
/** A hidden page keeps refreshing, because its tab still shows the verdict. */
const HIDDEN_EVERY_MS = 10_000;
const FETCH_TIMEOUT_MS = 8_000;
const TYPING_MS = 250;

/** Pages by the first part of the path. Each one defines its queries and how the answers are shown. */
const PAGES = {
  "": overviewPage,
  hosts: hostsPage,
  host: hostPage,
  shards: shardsPage,
  shard: shardPage,
  keyspaces: keyspacesPage,
  load: loadPage,
  operations: operationsPage,
  events: eventsPage,
  masters: mastersPage,
};

const main = document.getElementById("main");
const state = {
  asking: undefined,
  timer: undefined,
  /** The content of `main`: `{ where, answers, atMs }`. It has no answers if it is only a message. */
  shown: undefined,
  /** Values of fields that are not in the URL yet: `{ hash, values, timer }`. */
  typed: undefined,
  /** The origin of the dashboard that has sent the browser here. It is mentioned until the user moves on. */
  leftOrigin: new URLSearchParams(location.search).get("from"),
};

function place() {
  const { hash } = location;
  const [, path, query = ""] = /^#?\/?([^?]*)(?:\?(.*))?$/.exec(hash);
  const [name = "", id = ""] = path.split("/");
  return { hash, name, id: decoded(id), params: new URLSearchParams(query) };
}

/** A malformed escape such as `%` stays as it is, and the masters then say that they do not know it. */
function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

async function ask(question, signal) {
  const options = { signal: AbortSignal.any([signal, AbortSignal.timeout(FETCH_TIMEOUT_MS)]) };
  // An answer that breaks off, or that is a proxy's error page, also means that the master was not reached.
  const [response, answer] = await fetch(`api/${question}`, options)
    .then(async (response) => [response, await response.json()])
    .catch((error) => {
      throw Object.assign(new Error(error.message), { isUnreachable: true });
    });
  if (!response.ok) throw Object.assign(new Error(answer.message), { code: answer.code, status: response.status });
  return answer;
}

async function refresh() {
  clearTimeout(state.timer);
  state.asking?.abort();
  state.asking = new AbortController();
  const { signal } = state.asking;
  const where = place();
  if (!Object.hasOwn(PAGES, where.name)) return showNotFound(where, "There is no such page.");
  try {
    const answers = await Promise.all(PAGES[where.name].questions(where).map((question) => ask(question, signal)));
    await masters.learn(answers[0].head.masters);
    if (signal.aborted) return;
    showHeader(answers[0], masters.addressOf(state.leftOrigin));
    document.title = `${PAGES[where.name].title(where, ...answers)} – Drumline`;
    showContent({ where, answers, atMs: Date.now() }, PAGES[where.name].render(where, ...answers));
  } catch (error) {
    if (!signal.aborted) await onFailure(where, error, signal);
  }
  if (!signal.aborted) state.timer = setTimeout(refresh, document.hidden ? HIDDEN_EVERY_MS : EVERY_MS);
}

async function onFailure(where, error, signal) {
  if (error.status === 404 || error.status === 400) return showNotFound(where, error.message);
  if (!error.isUnreachable) await masters.learn();
  if (signal.aborted) return;
  // The old content stays, unless it belongs to another page. So typing into a list's search does not remove the list.
  const { answers, atMs } = isSamePage(state.shown?.where, where) ? state.shown : {};
  showNoAnswer(error, answers && Date.now() - atMs);
  if (answers === undefined)
    showContent({ where }, h("p", { class: "quiet" }, "This page needs an answer from the masters."));
  else show(main, PAGES[where.name].render({ ...where, isStale: true }, ...answers));
  const other = error.isUnreachable ? await masters.alive() : undefined;
  if (other === undefined || signal.aborted) return;
  location.replace(`${other}/?${new URLSearchParams({ from: location.origin })}${location.hash}`);
}

const isSamePage = (before, where) => before?.name === where.name && before.id === where.id;

function showNotFound(where, message) {
  clearHeader();
  document.title = "Not found – Drumline";
  const back = h("p", {}, h("a", { href: "#/" }, "Back to the overview"));
  showContent({ where }, [h("h1", {}, "Not found"), h("p", {}, message), back]);
}

function showContent(shown, content) {
  const [before, { where }] = [state.shown?.where, shown];
  state.shown = shown;
  if (!isSamePage(before, where)) main.replaceChildren();
  show(main, content);
  // A field that the user has changed ignores its attributes, so it would keep its value on another page of the list.
  for (const field of state.typed === undefined ? main.querySelectorAll("[data-param]") : []) {
    const value = place().params.get(field.dataset.param) ?? "";
    if (field.value !== value) field.value = value;
  }
  if (before?.hash === where.hash) return;
  scrollTo(0, history.state?.scrollY ?? 0);
  for (const link of document.querySelectorAll("nav a")) {
    const isHere = link.getAttribute("href") === `#/${{ host: "hosts", shard: "shards" }[where.name] ?? where.name}`;
    if (isHere) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
}

/** Fields with `data-param` set a parameter of the URL. */
function onField({ target }) {
  const { param } = target.dataset;
  if (param === undefined) return;
  clearTimeout(state.typed?.timer);
  // Read the value immediately, because a refresh may reset the field.
  const values = { ...state.typed?.values, [param]: target.value };
  state.typed = { hash: location.hash, values, timer: setTimeout(applyTyped, TYPING_MS) };
}

function applyTyped() {
  const { typed } = state;
  state.typed = undefined;
  const { hash, name, params } = place();
  if (hash !== typed.hash) return;
  for (const [param, value] of Object.entries(typed.values)) {
    if (value === "") params.delete(param);
    else params.set(param, value);
  }
  params.delete("after");
  location.replace(`#/${name}${params.size === 0 ? "" : `?${params}`}`);
}

function onClick(event) {
  const link = event.target.closest("a");
  if (link === null) return;
  // The browser's Back button returns to this position. The browser cannot restore it, because the content comes later.
  history.replaceState({ scrollY }, "");
  state.leftOrigin = null;
  if (!link.classList.contains("skip")) return;
  // Following the link would replace the page's address.
  event.preventDefault();
  main.focus();
}

history.scrollRestoration = "manual";
if (state.leftOrigin !== null) history.replaceState(null, "", `${location.pathname}${location.hash}`);
addEventListener("hashchange", () => void refresh());
addEventListener("click", onClick);
addEventListener("input", onField);
addEventListener("pointermove", readCurve);
addEventListener("submit", (event) => event.preventDefault());
document.addEventListener("visibilitychange", () => document.hidden || void refresh());
void refresh();
