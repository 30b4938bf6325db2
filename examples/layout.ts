/** The frame and the style sheet that the pages of the applications share. */

const STYLE = `
:root { color-scheme: light dark; --page: #f4f5f8; --card: #fff; --line: #dcdfe6; --ink: #1b2130; --quiet: #5d6678;
  --accent: #3556d8; --good: #12703f; --warn: #935600; --bad: #b3261e }
@media (prefers-color-scheme: dark) { :root { --page: #12151c; --card: #1c212c; --line: #323a4a; --ink: #e8ebf2;
  --quiet: #9da6b8; --accent: #8fa6ff; --good: #6bd49a; --warn: #f0b95e; --bad: #ff9a90 } }
* { box-sizing: border-box }
[hidden], .error:empty { display: none !important }
body { display: flex; flex-direction: column; gap: 14px; max-width: 760px; min-height: 100dvh; margin: auto; padding: 16px;
  background: var(--page); color: var(--ink); font: 16px/1.45 system-ui, sans-serif; overflow-wrap: anywhere }
h1, h2, p { margin: 0 }
h1 { font-size: 26px } h2 { font-size: 17px }
a { color: var(--accent) }
small, .quiet { color: var(--quiet); font-size: 14px }
.row { display: flex; align-items: center; gap: 8px }
.row > :first-child { flex: 1; min-width: 0 }
.card { display: flex; flex-direction: column; gap: 10px; padding: 14px; border: 1px solid var(--line);
  border-radius: 12px; background: var(--card) }
.error { color: var(--bad) }
.pill { padding: 2px 10px; border-radius: 99px; font-size: 13px; font-weight: 600; white-space: nowrap;
  background: color-mix(in srgb, currentColor 13%, transparent) }
.good { color: var(--good) } .warn { color: var(--warn) } .bad { color: var(--bad) }
input, select, button { padding: 9px 12px; border: 1px solid var(--line); border-radius: 9px; background: var(--card);
  color: inherit; font: inherit }
select { max-width: 100% }
button { border-color: var(--accent); background: var(--accent); color: var(--card); font-weight: 600; white-space: nowrap;
  cursor: pointer }
button.plain { padding: 3px 10px; border-color: var(--line); background: none; color: var(--accent); font-size: 14px }
button:disabled { opacity: .5; cursor: default }
body:has(.talk) { height: 100dvh }
.talk { flex: 1; min-height: 8em; overflow-y: auto }
.talk p { align-self: flex-start; max-width: 85%; padding: 7px 12px; border-radius: 14px; background: var(--page);
  white-space: pre-wrap }
.talk p.mine { align-self: flex-end; background: var(--accent); color: var(--card) }
.talk:empty::before { content: attr(data-empty); margin: auto; color: var(--quiet) }`;

/** What every script begins with: the client, whose state is shown beside the heading, and a place for errors. */
const CLIENT = `
import { connect, isRefusal } from "/objects/client.js";
const drumline = connect("/objects", {
  timeoutMs: 240_000,
  onState(now, reason) {
    state.textContent = { open: "live", refused: "logged out" }[now] ?? now;
    state.className = now === "open" ? "pill good" : "pill warn";
    state.title = reason;
  },
});
const show = (error) => { problem.textContent = error.message; };`;

export interface Page {
  readonly title: string;
  /** HTML that says what to try. */
  readonly hint: string;
  readonly body: string;
  /**
   * The script can use `drumline`, `isRefusal`, `show(error)`, and each element by its id. A page without a script does
   * not connect.
   */
  readonly script?: string;
}

export function htmlOf({ title, hint, body, script }: Page): string {
  return `<!doctype html><html lang="en"><meta name="viewport" content="width=device-width, initial-scale=1">
<title>${title}</title><link rel="icon" href="data:,"><style>${STYLE}</style>
<header><div class="row"><h1>${title}</h1><span id="state" role="status"></span></div><p class="quiet">${hint}</p></header>
<p id="problem" class="error" role="alert"></p>${body}
${script === undefined ? "" : `<script type="module">${CLIENT}${script}</script>`}`;
}
