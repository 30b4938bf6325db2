/**
 * The dashboard: shows the page given in the URL after `#`, and refreshes it every two seconds while it is visible. It
 * is read-only. master/api/dashboard/dashboard-queries.ts defines the queries. If this page's master becomes
 * unreachable, the same page of another master is opened.
 */
import { readCurve } from "./curves.js";
import { hostPage, shardPage } from "./details.js";
import { h, show } from "./dom.js";
import { keyspacesPage } from "./keyspaces.js";
import { eventsPage, hostsPage, operationsPage, shardsPage } from "./lists.js";
import { loadPage } from "./load.js";
import { masters, mastersPage } from "./masters.js";
import { overviewPage } from "./overview.js";
import { ago, pill } from "./parts.js";

const EVERY_MS = 2_000;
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

const MODES = {
  running: ["ok", "running"],
  warmingUp: ["busy", "warming up"],
  paused: ["warn", "paused"],
  observeOnly: ["bad", "only observing"],
};

const main = document.getElementById("main");
const state = { asking: undefined, timer: undefined, typing: undefined, heardAtMs: 0, shown: "" };

function place() {
  const [path = "", query = ""] = location.hash.replace(/^#\/?/, "").split("?");
  const [name = "", id = ""] = path.split("/");
  return { name, id: decodeURIComponent(id), params: new URLSearchParams(query) };
}

async function ask(question, signal) {
  const response = await fetch(`api/${question}`, {
    signal: AbortSignal.any([signal, AbortSignal.timeout(FETCH_TIMEOUT_MS)]),
  }).catch((error) => {
    throw Object.assign(error, { isUnreachable: true });
  });
  const answer = await response.json();
  if (!response.ok) throw Object.assign(new Error(answer.message), { code: answer.code, status: response.status });
  return answer;
}

async function refresh() {
  clearTimeout(state.timer);
  state.asking?.abort();
  const asking = new AbortController();
  state.asking = asking;
  const where = place();
  const page = PAGES[where.name] ?? overviewPage;
  try {
    const answers = await Promise.all(page.questions(where).map((question) => ask(question, asking.signal)));
    state.heardAtMs = performance.now();
    await masters.learn(answers[0].head.masters).catch(() => {}); // retried after the next answer
    if (asking.signal.aborted) return;
    showHead(answers[0].head);
    show(document.getElementById("contact"));
    showPage(page, where, answers);
  } catch (error) {
    if (asking.signal.aborted) return;
    const other = error.isUnreachable ? await masters.alive() : undefined;
    if (asking.signal.aborted) return;
    if (other !== undefined) {
      location.replace(`${other}/${location.hash}`);
      return;
    }
    showTrouble(error);
  }
  if (!document.hidden) state.timer = setTimeout(refresh, EVERY_MS);
}

function showPage(page, where, answers) {
  const title = page.title(where, ...answers);
  const isOther = state.shown !== `${where.name}/${where.id}`;
  state.shown = `${where.name}/${where.id}`;
  document.title = `${title} – Drumline`;
  if (isOther) main.replaceChildren();
  show(main, page.render(where, ...answers));
  for (const link of document.querySelectorAll("nav a")) {
    const isHere = link.getAttribute("href") === `#/${{ host: "hosts", shard: "shards" }[where.name] ?? where.name}`;
    if (isHere) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
}

function showHead({ mode, reason, masters: all, masterId }) {
  const [level, text] = MODES[mode] ?? ["idle", mode];
  const reachable = all.filter((master) => master.reachable).length;
  const lines = all.map((m) => `${m.raftAddress}${m.isLeader ? " leads" : m.reachable ? "" : " is not reachable"}`);
  show(
    document.getElementById("mode"),
    h(
      "a",
      { href: "#/masters", title: lines.join("\n"), class: "quiet" },
      `master ${masterId} leads, ${reachable} of ${all.length} reachable`,
    ),
    h("span", { title: reason }, pill(level, text)),
  );
}

/** Keeps the old content, and shows its age. */
function showTrouble(error) {
  const age = state.heardAtMs === 0 ? "" : ` Showing data from ${ago(performance.now() - state.heardAtMs)}.`;
  if (error.status === 404 || error.status === 400) {
    show(
      main,
      h("h1", {}, "Not found"),
      h("p", {}, error.message),
      h("p", {}, h("a", { href: "#/" }, "Back to the overview")),
    );
    return;
  }
  const isElecting = error.code === "DL_ERR_NOT_LEADER";
  const what = error.isUnreachable
    ? ["No master can be reached from this browser.", linksToOthers()]
    : isElecting
      ? "The masters have no leader at the moment: repairs wait for the next leader."
      : `The masters do not answer: ${error.message}.`;
  const banner = { class: `banner ${isElecting ? "warn" : "bad"}`, title: error.message };
  show(document.getElementById("contact"), h("p", banner, what, `${age} Shards keep serving.`));
}

function linksToOthers() {
  const links = masters.others.map(({ raftAddress, origin }) => [
    " ",
    h("a", { href: `${origin}/${location.hash}` }, raftAddress),
  ]);
  return links.length > 0 && [" Try another master:", links, "."];
}

/** Fields with `data-param` set a parameter of the URL. */
function onField({ target }) {
  const { param } = target.dataset;
  if (param === undefined) return;
  // Read immediately, because a refresh may reset the field.
  const { value } = target;
  const page = place().name;
  clearTimeout(state.typing);
  state.typing = setTimeout(() => {
    const { name, id, params } = place();
    if (name !== page) return;
    if (value === "") params.delete(param);
    else params.set(param, value);
    params.delete("after");
    const query = params.size === 0 ? "" : `?${params}`;
    location.replace(`#/${name}${id === "" ? "" : `/${id}`}${query}`);
  }, TYPING_MS);
}

function onMove() {
  const isSkip = location.hash === "#main";
  if (isSkip) main.focus();
  else void refresh();
}

addEventListener("hashchange", onMove);
addEventListener("input", onField);
addEventListener("pointermove", readCurve);
addEventListener("submit", (event) => event.preventDefault());
document.addEventListener("visibilitychange", () => (document.hidden ? clearTimeout(state.timer) : void refresh()));
void refresh();
