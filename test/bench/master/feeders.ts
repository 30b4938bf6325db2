/** Starts and controls the processes that simulate hosts. */
import { type ChildProcess, fork } from "node:child_process";
import { fileURLToPath } from "node:url";
import { eventually } from "../../kit/wait.js";
import type { Death, FeederNews, FeederOptions } from "./hosts.js";

const PROGRAM = fileURLToPath(new URL("./hosts.js", import.meta.url));
const READY_MS = 120_000;
/** Number of repairs that masters begin at the same time. */
const REPAIRS = 64;
/** Timeout for repair requests. A master may delay them until its reply to the host's next report. */
const MAX_WAIT_MS = 60_000;

export class Feeders {
  readonly #children: readonly ChildProcess[];
  readonly #news: FeederNews[] = [];
  readonly #options: Omit<FeederOptions, "part">;

  constructor(options: Omit<FeederOptions, "part">) {
    this.#options = options;
    this.#children = Array.from({ length: options.of }, (_, part) => {
      const child = fork(PROGRAM, [JSON.stringify({ ...options, part })], { execArgv: ["--max-old-space-size=8192"] });
      child.on("message", (news: FeederNews) => this.#news.push(news));
      return child;
    });
  }

  async ready(): Promise<void> {
    const all = (): boolean | undefined => this.#of("ready").length === this.#children.length || undefined;
    await eventually("all simulated hosts run", all, READY_MS);
  }

  /**
   * Kills a host. Resolves to two times in seconds, both counted from the moment when the host has been silent for
   * `downAfterMs`: until the first repair request, and until the requests for as many shards as masters repair at once.
   */
  async loseHost(): Promise<readonly [number, number]> {
    const { size, downAfterMs } = this.#options;
    const death: Death = { host: Math.floor(size.hosts / 2) };
    for (const child of this.#children) child.send(death);
    const died = await eventually("it dies", () => this.#of("died")[0]);
    const replicas = Math.floor((3 * size.shards) / size.hosts);
    const wanted = Math.min(REPAIRS, replicas);
    const asked = await eventually(
      "masters ask for repairs",
      () => {
        const requests = this.#of("request");
        return requests.length >= wanted ? requests : undefined;
      },
      downAfterMs + MAX_WAIT_MS,
    );
    const times = asked.map(({ atMs }) => (atMs - died.lastReportMs - downAfterMs) / 1_000).sort((a, b) => a - b);
    return [times[0] ?? 0, times[wanted - 1] ?? 0];
  }

  stop(): void {
    for (const child of this.#children) child.kill("SIGKILL");
  }

  #of<Event extends FeederNews["event"]>(event: Event): Extract<FeederNews, { event: Event }>[] {
    return this.#news.filter((one): one is Extract<FeederNews, { event: Event }> => one.event === event);
  }
}
