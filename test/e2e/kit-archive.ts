/** A bank under `serve` in a user's project, with an archiver, and depositors who remember what was acknowledged. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { childEnvironment } from "../../deploy/cli/local/drumline-process.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import type { Mark } from "../../deploy/cli/object/archive/format.js";
import { connect, type ObjectClient, type ObjectRecord } from "../../nodehost/objects.js";
import { seededRandom } from "../../nodehost/testkit/seeded-random.js";
import { joined, readerOf } from "../kit/archives.js";
import { DRUMLINE, limitOf } from "../kit/end-to-end.js";
import { createProject, saveFiles } from "../kit/project.js";
import { printed } from "../kit/recipes.js";
import { OpenCommand } from "../kit/terminal.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { Account, ROWS_KEPT } from "./kit-archive-app.js";

export const GUIDE = "docs/objects/following.md";
export const ARCHIVES = "docs/operate/archives.md";
/** The time in the commands of the manual. */
export const PRINTED_TIME = "2030-01-31 14:05";

export class Bank {
  readonly dir: string;
  readonly env: NodeJS.ProcessEnv;
  readonly #t: TestContext;
  readonly #ports: number;
  readonly address: string;
  /** The module that `serve` takes its release from. */
  app = new URL("kit-archive-app.js", import.meta.url);
  server: OpenCommand | undefined;

  private constructor(t: TestContext, dir: string, ports: number) {
    this.#ports = ports;
    this.address = `127.0.0.1:${ports + 1}`;
    this.#t = t;
    this.dir = dir;
    const PATH = `${dirname(process.execPath)}:${process.env["PATH"]}`;
    this.env = { ...childEnvironment(), PATH, HOME: dir, DRUMLINE, DRUMLINE_MASTER: "./data" };
  }

  static async create(t: TestContext): Promise<Bank> {
    const [ports = 0] = await freePortTriples(1);
    // One process binds only the three ports above `--ports`.
    return new Bank(t, await createProject({}), ports - 1);
  }

  start(script: string): OpenCommand {
    const args = ["-c", script.replaceAll("npx drumline", 'node "$DRUMLINE"')];
    const command = new OpenCommand(spawn("sh", args, { cwd: this.dir, env: this.env }));
    this.#t.after(() => command.signal("SIGKILL"));
    return command;
  }

  async type(script: string): Promise<string> {
    const command = this.start(script);
    assert.equal(await command.exited, 0, command.output);
    return command.output;
  }

  /** A later call restarts the process on the same ports. */
  async serve(release: "Account" | "BadAccount" = "Account", flags = "--shards 4"): Promise<void> {
    this.server?.signal("SIGTERM");
    await this.server?.exited;
    saveFiles(this.dir, {
      "bank.mjs": `export { ${release} } from "${this.app}";`,
    });
    this.server = this.start(`exec npx drumline serve ./bank.mjs --data ./data --ports ${this.#ports} ${flags}`);
    await this.server.ready(limitOf(this.#t));
    await this.type(printed(GUIDE, "--change-log"));
  }

  async connect(): Promise<ObjectClient> {
    const client = await connect(this.address, { timeoutMs: HANG_MS });
    this.#t.after(() => client.close());
    return client;
  }

  archiver(keep = "7d"): OpenCommand {
    return this.start(`exec ${printed(ARCHIVES, "--keep").replace("7d", keep)}`);
  }

  get archive(): string {
    return join(this.dir, "archive");
  }

  /** Resolves to a mark that has all that is acknowledged now. */
  nextMark(archiver: OpenCommand): Promise<Mark> {
    const now = new Date().toISOString();
    return eventually("a new mark", () => {
      const mark = readerOf(this.archive).recordedMark();
      assert.ok(mark !== undefined && mark.from > now, archiver.output);
      return mark;
    });
  }

  read(file: string): Map<string, ObjectRecord> {
    return joined(
      readFileSync(join(this.dir, file), "utf8")
        .split("\n")
        .slice(0, -1)
        .map((line) => JSON.parse(line)),
    );
  }
}

export function* accounts(count: number): Generator<ObjectRecord> {
  for (let n = 0; n < count; n++)
    yield { type: "account", key: `a${n}`, state: { balance: 0, limit: 500 + n, name: "" } };
}

export class Depositors {
  readonly #deposits = new Map<string, { readonly sentMs: number; acknowledgedMs: number }[]>();
  readonly #accounts: number;
  readonly #running: Promise<unknown>;
  #isStopped = false;
  acknowledged = 0;

  /** Each caller makes up to 50 deposits a second. */
  constructor(t: TestContext, client: ObjectClient, count: number, callers: number) {
    this.#accounts = count;
    const random = seededRandom(1);
    const call = async (): Promise<void> => {
      while (!this.#isStopped) {
        const key = `a${Math.floor(random.next() * count)}`;
        const deposit = { sentMs: Date.now(), acknowledgedMs: Number.POSITIVE_INFINITY };
        this.#deposits.set(key, [...(this.#deposits.get(key) ?? []), deposit]);
        const onAnswer = (): void => {
          deposit.acknowledgedMs = Date.now();
          this.acknowledged += 1;
        };
        // A deposit without an answer may or may not be in the account.
        await Promise.allSettled([client.object(Account, key).deposit().then(onAnswer), pause(20)]);
      }
    };
    this.#running = Promise.all(Array.from({ length: callers }, call));
    t.after(() => this.stop());
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  /** Each account must be as it was at one moment between the times of the mark. Default: as it is now. */
  check(objects: ReadonlyMap<string, ObjectRecord>, mark: Mark = { from: "9999", to: "9999" }): void {
    assert.equal(objects.size, this.#accounts);
    const [fromMs, toMs] = [Date.parse(mark.from), Date.parse(mark.to)];
    for (const [key, { state, collections, timers }] of objects) {
      const { balance } = Object(state);
      const deposits = this.#deposits.get(key) ?? [];
      const least = deposits.filter(({ acknowledgedMs }) => acknowledgedMs < fromMs).length;
      const most = deposits.filter(({ sentMs }) => sentMs <= toMs).length;
      assert.ok(
        least <= balance && balance <= most,
        `${key} has ${balance} at ${mark.to}, expected ${least} to ${most}`,
      );
      const rows = Array.from({ length: balance }, (_, n) => ({ key: n + 1, value: n + 1 })).slice(-ROWS_KEPT);
      assert.deepEqual(collections?.["entries"]?.rows ?? [], rows, key);
      assert.deepEqual(
        timers?.map(({ args }) => args),
        balance === 0 ? [] : [[balance]],
        key,
      );
    }
  }
}
