/** The page about load: curves of the whole deployment, and of its busiest hosts on the same scale. */
import { CURVES, curve, latest, panel, scaleOf, unusedSteps, without } from "./curves.js";
import { h } from "./dom.js";
import { hostLink, plural, table } from "./parts.js";

const TOTALS = {
  writesPerSecond: "Writes per second, all hosts",
  writeMs: "Mean write latency",
  cpuPercent: "CPU, busiest host",
  diskPercent: "Disk, fullest host",
};

export const loadPage = {
  questions: () => ["load"],
  title: () => "Load",
  render(_where, { total, hosts, more, names }) {
    if (total === undefined) return [h("h1", {}, "Load"), h("p", { class: "quiet" }, "No host has reported yet.")];
    const unused = unusedSteps(total);
    const shown = hosts.map(({ hostId, curves }) => ({ hostId, curves: without(unused, curves) }));
    return [
      h("h1", {}, "Load"),
      h(
        "p",
        {},
        h("a", { href: "#/shards?sort=writes" }, "Shards with most writes"),
        " · ",
        h("a", { href: "#/shards?sort=reads" }, "Shards with most reads"),
        " · ",
        largest(),
      ),
      h(
        "div",
        { class: "panels" },
        CURVES.map((about) => panel(about, without(unused, total), TOTALS[about.name])),
      ),
      h("h2", {}, "Busiest hosts"),
      hostCurves(shown, names),
      more > 0 && h("p", { class: "quiet" }, `${plural(more, "more host")}, all less busy.`),
      h("p", { class: "quiet" }, "The last hour, or since this master started."),
    ];
  },
};

const largest = () => h("a", { href: "#/shards?sort=size" }, "Largest shards");

function hostCurves(hosts, names) {
  const ends = CURVES.map((about) => scaleOf(about, ...hosts.map(({ curves }) => curves[about.name])));
  const rows = hosts.map(({ hostId, curves }) => [
    hostLink(hostId, names),
    ...CURVES.map((about, i) => {
      const values = curves[about.name];
      const drawing = curve(about, values, { stepMs: curves.stepMs, end: ends[i] });
      return h("span", { class: "small-curve" }, drawing, latest(about, values));
    }),
  ]);
  return table(["Host", ...CURVES.map(({ title }) => title)], rows);
}
