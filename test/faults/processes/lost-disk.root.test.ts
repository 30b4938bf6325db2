/** One of three machines loses its disk, and `drumline serve` is started there again. Nobody gives a command. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { tryFetchMasterStatus } from "../../../deploy/cli/process/find-shard-zero.js";
import { Access } from "../../../shared/access/index.js";
import { Callers, until } from "../../kit/callers.js";
import { MACHINE_TEST, type Machines, withMachines } from "../../kit/machines.js";
import { ALERT_RULES, checkAlerts, skipWithoutPromtool } from "../../kit/promtool.js";

const OPTIONS = { ...MACHINE_TEST, skip: MACHINE_TEST.skip || skipWithoutPromtool() };
/** Longer than any alert waits before it fires. */
const MINUTES = 90;

/** The series that the alerts read, as Prometheus would store them if all values stayed as they are now. */
async function scrape({ all }: Machines): Promise<Record<string, string>> {
  const names = new Set(readFileSync(ALERT_RULES, "utf8").match(/drumline_\w+/g));
  const series: Record<string, string> = {};
  for (const instance of all.flatMap(({ address }) => [`${address}:7402`, `${address}:7502`])) {
    const text = await (await fetch(`http://${instance}/metrics`)).text();
    for (const [, name = "", labels, value] of text.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm)) {
      const own = labels === undefined || labels === "" ? "" : `,${labels}`;
      if (names.has(name)) series[`${name}{instance="${instance}"${own}}`] = `${value}x${4 * MINUTES}`;
    }
  }
  return series;
}

test("the machine gets its master and its replicas back, and no alert stays on", OPTIONS, (t) =>
  withMachines(t, { tls: true, settings: "downAfter: 5s\nrttMs: 100\n" }, async (world) => {
    const { a, b, admin } = world;
    await world.found();
    const callers = new Callers();
    t.after(() => callers.stop());
    await callers.start(() => world.connect());
    await callers.awaitProgress("on three machines");

    await a.lose();
    a.serve();
    await a.says(/master 4 of deployment \d+ ready/);
    assert.match(await b.succeeds("cluster status --wait"), /^complete: .* 3 of 3 masters vote, 4 of 4 shards/m);
    assert.ok(
      (await admin.events()).some(({ kind, text }) => kind === "masters.removed" && /lost its data/.test(text)),
    );
    await until("the old host has a successor", async () => {
      return (await admin.hosts()).some(({ reason }) => /has taken its place/.test(reason));
    });
    await checkAlerts([{ series: await scrape(world), at: `${MINUTES}m`, firing: [] }], ".*");

    const file = (name: string): string => join(a.dir, "certs", "client", name);
    const client = new Access({ tls: { caFile: file("ca.crt"), certFile: file("tls.crt"), keyFile: file("tls.key") } });
    const ask = (emptyAddress: string) => tryFetchMasterStatus(`${b.address}:7401`, client, { emptyAddress });
    assert.notEqual(await ask(""), undefined);
    assert.equal(await ask(`${a.address}:7400`), undefined, "an application cannot have a master replaced");

    await b.crash();
    await callers.awaitProgress("without another machine");
    await until("the masters have a leader", () => admin.hosts());
    await callers.verify(() => world.connect());
  }),
);
