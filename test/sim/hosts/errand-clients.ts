/** The callers of errands.ts: clients that make random calls, and the visitors of sessions that expire in a downtime. */
import { isOpError } from "../../../nodehost/index.js";
import type { Random } from "../../../shared/env/env.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import type { History, Observation } from "./errand-history.js";
import { IMMORTAL, ledgerOf, MAIL, MORTAL, type Note, TIMERS } from "./errands.js";
import { DOWNTIME_MS, type DowntimeHooks } from "./object-faults.js";
import type { SimObjects } from "./sim-objects.js";

const KEYS = [...MORTAL, ...IMMORTAL];
const TELLERS = ["8", "9", "10", "11"];
const STARTED = ["patient", "patient", "brief", "brief", "brief", "once", "once", "long"];
const SESSIONS = 10;
const SESSION_MS = DOWNTIME_MS / 2;
/** Visitors come while the hosts start, and while expiries wait. */
const VISITS_MS = 1_200;

function anyCall(random: Random, key: string): [name: string, args: unknown[]] {
  const pick = (list: readonly string[]): string => list[random.int(list.length)] ?? "";
  const kind = random.int(MORTAL.includes(key) ? 22 : 19);
  if (kind < 8) return ["start", [pick(STARTED), random.int(8) === 0]];
  if (kind < 9) return ["cancel", [pick(STARTED)]];
  if (kind < 14) return ["schedule", [pick(TIMERS), random.int(1200) - 200]];
  if (kind < 16) return ["unschedule", [pick(TIMERS)]];
  if (kind < 19) return ["ask", [pick(TELLERS)]];
  if (kind < 21) return ["expire", random.int(3) === 0 ? [] : [random.int(1000)]];
  return ["remove", []];
}

export class ErrandClients implements DowntimeHooks {
  /** Of all objects that may have been called. */
  readonly keys = [...KEYS];
  readonly observations: Observation[] = [];
  readonly visits: Promise<unknown>[] = [];
  readonly #objects: SimObjects;
  readonly #random: Random;

  constructor(objects: SimObjects) {
    this.#objects = objects;
    this.#random = objects.cluster.world.random;
  }

  /** Calls that arrive together run as one batch. */
  async call(): Promise<void> {
    const random = this.#random;
    const [key = "", host] = [KEYS[random.int(KEYS.length)], random.int(3)];
    await Promise.all(Array.from({ length: 1 + random.int(3) }, () => this.#call(key, ...anyCall(random, key), host)));
  }

  async readAll(): Promise<Pick<History, "ledgers" | "lives" | "observations">> {
    const read = async (key: string) =>
      unwrapAnswer(await this.#objects.call(key, "state")) as { life: number; notes: Note[] };
    const ledgers = [...this.keys, ...TELLERS].map(async (key) => [key, (await read(ledgerOf(key))).notes] as const);
    const lives = this.keys.map(async (key) => [key, (await read(key)).life] as const);
    return {
      ledgers: new Map(await Promise.all(ledgers)),
      lives: new Map(await Promise.all(lives)),
      observations: this.observations,
    };
  }

  /** Opens sessions whose timers and expiry will all be overdue. */
  async before(): Promise<void> {
    const open = async (at: number): Promise<void> => {
      const key = `session ${this.keys.length}`;
      this.keys.push(key);
      const calls = [this.#call(key, "expire", [SESSION_MS])];
      if (at % 5 > 0) calls.push(this.#call(key, "schedule", [MAIL, SESSION_MS / 2]));
      if (at % 3 === 0) calls.push(this.#call(key, "schedule", ["a", SESSION_MS * 1.5]));
      if (at % 4 === 0) calls.push(this.#call(key, "start", ["patient", false]));
      await Promise.all(calls);
    };
    await Promise.all(Array.from({ length: SESSIONS }, (_, at) => open(at)));
  }

  after(): void {
    for (const key of this.keys.slice(-SESSIONS)) {
      for (const way of ["query", "watch", this.#random.int(2) === 0 ? "command" : "message"]) {
        const visit = this.#objects.pause(this.#random.int(VISITS_MS)).then(() => this.#visit(key, way));
        // The run waits for it later.
        visit.catch(() => {});
        this.visits.push(visit);
      }
    }
  }

  async #visit(key: string, way: string): Promise<void> {
    const objects = this.#objects;
    const calledMs = objects.cluster.world.wallClockMs;
    const host = this.#random.int(3);
    if (way === "command") await this.#call(key, "expire", [500], host);
    else if (way === "message") await this.#call(TELLERS[host] ?? "", "sendVisit", [key], host);
    else {
      const answer = await (way === "query"
        ? objects.call(key, "life", [], host)
        : objects.watchOnce(key, "life", host));
      this.observations.push({ key, calledMs, life: Number(unwrapAnswer(answer)) });
    }
  }

  async #call(key: string, name: string, args: unknown[], host = 0): Promise<void> {
    const { world } = this.#objects.cluster;
    const calledMs = world.wallClockMs;
    try {
      await this.#objects.call(key, name, args, host);
    } catch (error) {
      const wasDown = world.wallClockMs - calledMs >= DOWNTIME_MS;
      if (!wasDown || !isOpError(error) || error.code !== "DL_ERR_CALL_EXPIRED") throw error;
    }
  }
}
