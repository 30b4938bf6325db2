/**
 * What every page shows above its content: the masters' mode, and a banner while the content is outdated or unknown.
 *
 * Invariant: without a current answer, neither the header nor the tab's title says anything about the deployment.
 */
import { h, show } from "./dom.js";
import { masters } from "./masters.js";
import { ago, levelOf, MODE_NAMES, named, pill } from "./parts.js";
import { NO_LEADER_VERDICT } from "./shared.js";

const mode = document.getElementById("mode");
const contact = document.getElementById("contact");

const banner = (level, ...text) => h("p", { class: `banner ${level}` }, text);

/** Shows the header of a current answer. `leftMaster` is the Raft address of the master from which the page has switched. */
export function showHeader({ head, names }, leftMaster) {
  const { masters: all, masterId } = head;
  const reachable = all.filter((master) => master.reachable).length;
  const lines = all.map((m) => `${m.raftAddress}${m.isLeader ? " leads" : m.reachable ? "" : " is not reachable"}`);
  const summary = `master ${masterId} leads, ${reachable} of ${all.length} reachable`;
  document.body.classList.remove("stale");
  show(
    mode,
    h("a", { href: "#/masters", title: lines.join("\n"), class: "quiet" }, summary),
    h("span", { title: named(head.reason, names) }, pill(levelOf(head.mode), MODE_NAMES[head.mode] ?? head.mode)),
  );
  show(
    contact,
    head.isCutOff &&
      banner("bad", "The leading master is cut off from NATS, so hosts and shards are in an unknown state."),
    leftMaster !== undefined && banner("idle", `Switched to this master, because ${leftMaster} did not answer.`),
  );
}

/** Says why there is no current answer. `ageMs` is the age of the content that stays; undefined if there is none. */
export function showNoAnswer(error, ageMs) {
  const { level, text } = NO_LEADER_VERDICT;
  document.body.classList.add("stale");
  document.title = `${text} – Drumline`;
  show(mode, h("a", { href: "#/masters" }, pill(level, "no answer")));
  // A master without a leader may itself be cut off, so it cannot tell whether the others have one.
  const why = error.isUnreachable
    ? "No master can be reached from this browser."
    : error.code === "DL_ERR_NOT_LEADER"
      ? "This master has no contact with a leading master."
      : `The masters do not answer: ${error.message}.`;
  const age = ageMs !== undefined && h("strong", {}, `Outdated: this page is from ${ago(ageMs)}. `);
  show(contact, banner(level, age, why, linksToOthers()));
}

/** Removes what an earlier answer has said, for a page that is not about the deployment. */
export function clearHeader() {
  document.body.classList.remove("stale");
  show(mode);
  show(contact);
}

function linksToOthers() {
  const links = masters.others.map(({ raftAddress, origin }) => [
    " ",
    h("a", { href: `${origin}/${location.hash}` }, raftAddress),
  ]);
  return links.length > 0 && [" Try another master:", links, "."];
}
