/**
 * Machines that run `drumline serve` with the objects of test/kit/ledger-app.ts, each in a network namespace of its
 * own. The test's process is on their network too, and is the client. For tests named x.root.test.ts:
 *
 *   test("…", MACHINE_TEST, (t) =>
 *     withMachines(t, { settings: "downAfter: 5s\n" }, async (world) => {
 *       await world.found();
 *       world.cut(world.a, "client");
 *       world.heal();
 *       await world.c.lose();
 *       world.c.serve();
 *     }),
 *   );
 */
import assert from "node:assert/strict";
import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { pathToFileURL } from "node:url";
import { MasterClient } from "../../shared/client/index.js";
import { connect } from "../../shared/client/objects/index.js";
import { Cleanup } from "./cleanup.js";
import { ROOT } from "./end-to-end.js";
import { missing } from "./needs.js";
import { Machine } from "./network/machines.js";
import { CLIENT, Namespaces } from "./network/namespaces.js";
import type { Link } from "./network/shapers.js";
import { tempDir } from "./temp.js";
import { HANG_MS } from "./wait.js";

/** The options of a test that uses machines. */
export const MACHINE_TEST = { skip: missing("ip", "nats-server"), timeout: 2 * HANG_MS };

const LOG_SHOWN_CHARS = 6_000;

export interface MachinesOptions {
  /** At least 3, which is the default. The first three run masters. */
  readonly count?: number;
  /** The label `zone` of each machine, in place of `count`. */
  readonly zones?: readonly string[];
  /** A module of test/kit. Default "ledger-app". */
  readonly app?: string;
  /** The beginning of drumline.yaml. */
  readonly settings?: string;
  /** Whether all machines and the client get certificates. */
  readonly tls?: boolean;
}

/** One end of a link. */
export type LinkEnd = Machine | "client";

export class Machines {
  readonly all: readonly Machine[];
  readonly a: Machine;
  readonly b: Machine;
  readonly c: Machine;
  /** The certificate of an administrator; undefined without certificates. */
  readonly tls: { readonly caFile: string; readonly certFile: string; readonly keyFile: string } | undefined;
  readonly #net: Namespaces;
  readonly #t: Pick<TestContext, "after">;
  #admin: MasterClient | undefined;

  constructor(t: Pick<TestContext, "after">, root: string, options: MachinesOptions) {
    const { zones = [], count = zones.length || 3, app = "ledger-app", settings = "", tls = false } = options;
    const cleanup = new Cleanup(t);
    this.#t = t;
    this.#net = new Namespaces(cleanup, count);
    this.all = Array.from({ length: count }, (_, at) => new Machine(cleanup, this.#net, at, root));
    this.a = this.machine(0);
    this.b = this.machine(1);
    this.c = this.machine(2);
    for (const [at, zone] of zones.entries()) this.machine(at).wrap("env", `DRUMLINE_LABELS=zone=${zone}`);
    const module = JSON.stringify(pathToFileURL(join(ROOT, `dist/test/kit/${app}.js`)));
    for (const { dir } of this.all) writeFileSync(join(dir, "app.mjs"), `export * from ${module};\n`);
    writeFileSync(join(this.a.dir, "drumline.yaml"), settings);
    const file = (name: string): string => join(this.a.dir, "certs", "admin", name);
    this.tls = tls ? { caFile: file("ca.crt"), certFile: file("tls.crt"), keyFile: file("tls.key") } : undefined;
  }

  machine(at: number): Machine {
    return this.all[at] ?? assert.fail(`there is no machine ${at}`);
  }

  get clientAddress(): string {
    return this.#net.address(CLIENT);
  }

  /** The value of --masters. */
  get masters(): string {
    return [this.a, this.b, this.c].map(({ address }) => address).join(",");
  }

  /** A client of the masters, in the test's process. A call times out after 2 s. */
  get admin(): MasterClient {
    if (this.#admin !== undefined) return this.#admin;
    const admin = new MasterClient(this.#addresses(7401), { tls: this.tls }, { timeoutMs: 2_000 });
    this.#t.after(() => admin.close());
    this.#admin = admin;
    return admin;
  }

  /** Connects a client of objects to the hosts of the first three machines. The caller closes it. */
  connect(options: Parameters<typeof connect>[1] = {}): ReturnType<typeof connect> {
    return connect(this.#addresses(7501), { tls: this.tls, ...options });
  }

  /** Copies the settings and certificates of the first machine to the others. */
  shareSettings(): void {
    const names = this.tls === undefined ? ["drumline.yaml"] : ["drumline.yaml", "certs"];
    for (const { dir } of this.all.slice(1)) {
      for (const name of names) cpSync(join(this.a.dir, name), join(dir, name), { recursive: true });
    }
  }

  /** Founds a deployment on the first three machines, and waits until any one of them may be lost. */
  async found(shards = 4): Promise<void> {
    const certificates = this.tls === undefined ? " --insecure" : " --tls-dir certs";
    await this.a.succeeds(`cluster found --data ./data --masters ${this.masters}${certificates}`);
    this.shareSettings();
    this.a.serve(`--shards ${shards}`);
    for (const machine of [this.b, this.c]) machine.serve();
    await this.a.says(/is complete/);
  }

  /**
   * Sets the round trip, rate and loss of every link. If the kernel lacks netem it needs python3, and its first call
   * interrupts the network for long enough to cause elections. So make that call before `found`.
   */
  async setLinks(linkOf: (one: LinkEnd, other: LinkEnd) => Link): Promise<void> {
    for (const one of this.all) {
      for (const other of [...this.all.slice(one.at + 1), "client" as const]) {
        await this.#net.setLink(one.at, numberOf(other), linkOf(one, other));
      }
    }
  }

  /** Drops all packets between the two, silently. */
  cut(one: LinkEnd, other: LinkEnd): void {
    this.cutOneWay(one, other);
    this.cutOneWay(other, one);
  }

  /** Drops the packets from one to the other, silently. Those in the other direction arrive. */
  cutOneWay(from: LinkEnd, to: LinkEnd): void {
    this.#net.cut(numberOf(from), numberOf(to));
  }

  /** Undoes all cuts. */
  heal(): void {
    this.#net.heal();
  }

  #addresses(port: number): string[] {
    return [this.a, this.b, this.c].map(({ address }) => `${address}:${port}`);
  }
}

function numberOf(end: LinkEnd): number {
  return end === "client" ? CLIENT : end.at;
}

/**
 * Creates the machines, on which nothing runs yet, and prints their logs if `work` fails. They are removed when the test
 * ends.
 */
export async function withMachines(
  t: TestContext,
  options: MachinesOptions,
  work: (world: Machines) => Promise<void>,
): Promise<void> {
  const world = new Machines(t, await tempDir(), options);
  try {
    const names = world.all.map(({ address }) => address).join(" ");
    if (world.tls !== undefined) await world.a.succeeds(`certificates certs ${names}`);
    await work(world);
  } catch (error) {
    for (const { address, log } of world.all) t.diagnostic(`${address}:\n${log.slice(-LOG_SHOWN_CHARS)}`);
    throw error;
  }
}
