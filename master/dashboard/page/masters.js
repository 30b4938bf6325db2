/**
 * The page about the masters, and the addresses of their dashboards. If this page's master becomes unreachable, the
 * same page of another master is opened.
 */
import { h } from "./dom.js";
import { duration, linked, MODE_NAMES, number, pill, table, when } from "./parts.js";

const FETCH_TIMEOUT_MS = 3_000;

class Masters {
  /** Content of `api/masters`: `{ raftAddress, origin }`. */
  pages = [];

  /** Requests the list, unless it has exactly the `shown` masters. After a failure, the old list stays. */
  async learn(shown) {
    const isKnown = ({ raftAddress }) => this.originOf(raftAddress) !== undefined;
    if (shown?.length === this.pages.length && shown.every(isKnown)) return;
    this.pages = await fetch("api/masters", { signal: AbortSignal.timeout(FETCH_TIMEOUT_MS) })
      .then((response) => (response.ok ? response.json() : this.pages))
      .catch(() => this.pages);
  }

  addressOf(origin) {
    return this.pages.find((page) => page.origin === origin)?.raftAddress;
  }

  originOf(raftAddress) {
    return this.pages.find((page) => page.raftAddress === raftAddress)?.origin;
  }

  get others() {
    return this.pages.filter(({ origin }) => origin !== location.origin);
  }

  /** The origin of the first other master that answers; undefined if none does. */
  async alive() {
    const asked = this.others.map(async ({ origin }) => {
      const response = await fetch(`${origin}/livez`, { signal: AbortSignal.timeout(FETCH_TIMEOUT_MS) });
      if ((await response.text()).trim() !== "ok") throw new Error("another service");
      return origin;
    });
    return await Promise.any(asked).catch(() => undefined);
  }
}

export const masters = new Masters();

export const mastersPage = {
  questions: () => ["settings"],
  title: () => "Masters",
  render(_where, { head, settings, names }) {
    const facts = [
      ["Deployment", String(head.deploymentId)],
      ["Feature level", head.featureLevel > 0 && number(head.featureLevel)],
      [
        "Repairs",
        head.reason ? linked(head.reason, names) : head.mode === "running" ? "as needed" : MODE_NAMES[head.mode],
      ],
      ["An unresponsive host is replaced after", duration(head.downAfterMs)],
      ...settings.map(({ text, value, unit }) => [
        text,
        unit === "ms" && value >= 1_000 ? duration(value) : `${number(value)} ${unit}`,
      ]),
    ].filter(([, value]) => value !== false);
    const headers = ["Master", "Id", "Role", "State", "Entries behind", "Version", "Started"];
    return [
      h("h1", {}, "Masters"),
      table(
        headers,
        head.masters.map((master) => masterRow(master, head)),
      ),
      h("h2", {}, "Current settings"),
      h(
        "dl",
        { class: "facts" },
        facts.map(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]),
      ),
    ];
  },
};

function masterRow({ replicaId, raftAddress, isLeader, role, reachable, lagEntries, version, startedAtMs }, head) {
  const origin = masters.originOf(raftAddress);
  return [
    origin === undefined ? raftAddress : h("a", { href: `${origin}/` }, raftAddress),
    String(replicaId),
    isLeader ? "leader" : role,
    reachable ? pill("ok", "reachable") : pill("bad", "not reachable"),
    reachable && number(lagEntries),
    version || "?",
    startedAtMs > 0 && when(startedAtMs, head),
  ];
}
