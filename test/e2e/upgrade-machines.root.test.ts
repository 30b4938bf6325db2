/**
 * Deployments of the previous release without certificates, in network namespaces, are upgraded one process at a time
 * while clients write. Some processes are rolled back on the way.
 */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { exportUrl } from "../compat/build.js";
import { oldBuild, PREVIOUS } from "../compat/old-build.js";
import { Callers, until } from "../kit/callers.js";
import { ROOT } from "../kit/end-to-end.js";
import { MACHINE_TEST, type Machines, withMachines } from "../kit/machines.js";
import type { Machine } from "../kit/network/machines.js";
import type { OpenCommand } from "../kit/terminal.js";

const SETTINGS = "rttMs: 100\n";
const LEDGER = readFileSync(join(ROOT, "dist/test/kit/ledger-app.js"), "utf8");

/** Installs the package in `home` on the machine, for the command and for the application. */
function install(machine: Machine, home: string): void {
  machine.program = join(home, "deploy", "drumline.cjs");
  const app = LEDGER.replace("../../nodehost/objects.js", exportUrl(home, "drumline/objects"));
  writeFileSync(join(machine.dir, "app.mjs"), app.replace(/^\/\/# sourceMappingURL.*/m, ""));
}

/** The one long-running command of a machine. */
class Service {
  readonly machine: Machine;
  readonly words: string;
  /** The ports that have `/readyz`. */
  readonly #ports: readonly number[];
  #command: OpenCommand | undefined;

  constructor(machine: Machine, words: string, ports: readonly number[]) {
    this.machine = machine;
    this.words = `${words} --host ${machine.address}`;
    this.#ports = ports;
  }

  start(): void {
    this.#command = this.machine.open(`${this.words} --insecure`);
  }

  async stop(): Promise<void> {
    this.#command?.signal("SIGTERM");
    assert.equal(await this.#command?.exited, 0);
  }

  async ready(): Promise<void> {
    for (const url of this.#ports.map((port) => `http://${this.machine.address}:${port}/readyz`)) {
      await until(`${url} answers`, async () => (await fetch(url)).ok);
    }
  }
}

interface Status {
  readonly featureLevel: number;
  readonly accessNotes: readonly string[];
}

/** Upgrades the running `services` in their order. `master` is a machine that runs a master. */
async function upgrade(world: Machines, services: readonly Service[], master: Machine, old: string): Promise<void> {
  const [first, last] = [services[0] ?? assert.fail(), services.at(-1) ?? assert.fail()];
  const status = async (): Promise<Status> =>
    JSON.parse(await master.succeeds(`status --json --master ${master.address}:7401`));
  const callers = new Callers();
  const start = async (service: Service, home: string): Promise<void> => {
    install(service.machine, home);
    service.start();
    await service.ready();
    await callers.awaitProgress(`after ${service.words}`);
  };
  const restart = (service: Service, home: string): Promise<void> => service.stop().then(() => start(service, home));
  try {
    await callers.start(() => world.connect());
    await callers.awaitProgress("before the upgrade");

    await first.stop();
    install(first.machine, ROOT);
    // `cluster found` and `cluster grow` have stored the setting. Without it, the default must refuse the address.
    const settings = join(first.machine.dir, "drumline.yaml");
    writeFileSync(settings, readFileSync(settings, "utf8").replace(/^insecure:.*\n/m, ""));
    const refused = await first.machine.run(first.words);
    assert.deepEqual([refused.code, /set insecure/.test(refused.stderr)], [2, true], refused.stderr);
    await start(first, ROOT);

    for (const service of services.slice(1, -1)) await restart(service, ROOT);
    await restart(last, old);
    assert.ok((await until("status answers", status)).featureLevel < FEATURE_LEVEL_MAX);
    // Roll back a host and a master. With `serve`, the first machine runs both.
    const rolledBack = services.filter((service) => service === first || service.machine === master);
    for (const service of rolledBack) await restart(service, old);
    for (const service of [...rolledBack, last]) await restart(service, ROOT);
    await until("the level rises", async () => (await status()).featureLevel === FEATURE_LEVEL_MAX);
    await until("status shows the setting", async () => /insecure is set/.test((await status()).accessNotes.join()));
    await callers.verify(() => world.connect());
  } finally {
    await callers.stop();
  }
}

for (const kind of ["found", "grow"]) {
  test(`machines that serve after cluster ${kind} of the previous release lose no write`, MACHINE_TEST, (t) =>
    withMachines(t, { settings: SETTINGS }, async (world) => {
      const { home } = await oldBuild(PREVIOUS);
      const { a, all, masters } = world;
      for (const machine of all) install(machine, home);
      const words = "serve ./app.mjs --data ./data --shards 2";
      if (kind === "grow") {
        const alone = new Service(a, words, [7502]);
        alone.start();
        await alone.ready();
        await alone.stop();
      }
      await a.succeeds(`cluster ${kind} --data ./data --masters ${masters} --insecure`);
      world.shareSettings();
      const services = all.map((machine) => new Service(machine, words, [7402, 7502]));
      for (const service of services) service.start();
      await a.says(/is complete/);
      await upgrade(world, services, a, home);
    }),
  );
}

test("separate hosts, masters and a broker of the previous release lose no write", MACHINE_TEST, (t) =>
  withMachines(t, { count: 7 }, async (world) => {
    const { home } = await oldBuild(PREVIOUS);
    for (const machine of world.all) install(machine, home);
    const [onHosts, onMasters, first] = [world.all.slice(0, 3), world.all.slice(3, 6), world.machine(3)];
    const broker = new Service(world.machine(6), "broker", []);
    const list = onMasters.map(({ address }) => `${address}:7400`).join(", ");
    const settings = `${SETTINGS}deploymentId: 7\nmasters: [${list}]\nnats: nats://${broker.machine.address}:4222\n`;
    writeFileSync(join(world.a.dir, "drumline.yaml"), settings);
    world.shareSettings();
    const hostWords = "nodehost --data data --ports 7500 --apps main=./app.mjs";
    const hosts = onHosts.map((machine) => new Service(machine, hostWords, [7502]));
    const masters = onMasters.map((machine) => new Service(machine, "master --data data --ports 7400", [7402]));
    const services = [...hosts, broker, ...masters];
    for (const service of services) service.start();
    for (const service of services) await service.ready();
    await until("all hosts are up", async () => JSON.parse(await first.succeeds("status --json")).hosts.up === 3);
    await first.succeeds("keyspace create main --app main --shards 2");
    await upgrade(world, services, first, home);
  }),
);
