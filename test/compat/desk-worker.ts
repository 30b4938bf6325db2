/**
 * A client that keeps one desk of office-app.ts busy while processes are replaced. Each round writes a row, and causes a
 * timer, an effect and a reply. One `follow` and one watch stay open all the time.
 */
import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import type { Deadline } from "../../deploy/cli/local/deadline.js";
import type { ObjectClient, ObjectHandle } from "../../nodehost/objects.js";
import { all } from "../kit/data-model.js";
import type { Office } from "./office-app.js";

type Desk = Office["Desk"];

/** Pause between two rounds, because starting processes needs the processors. */
const THINK_MS = 250;

export class DeskWorker {
  readonly #drumline: ObjectClient;
  readonly #key: string;
  readonly #desk: ObjectHandle<Desk>;
  readonly #limit: Deadline;
  readonly #running: Promise<void>;
  #rounds = 0;
  #isStopped = false;

  constructor(drumline: ObjectClient, key: string, limit: Deadline) {
    this.#drumline = drumline;
    this.#key = key;
    this.#desk = drumline.object<Desk>("desk", key);
    this.#limit = limit;
    this.#running = this.#work();
    this.#running.catch(() => {}); // `awaitRound` and `finish` reject with it
  }

  awaitRound(): Promise<unknown> {
    const wanted = this.#rounds + 2;
    return Promise.race([this.#running, this.#limit.until("another round", () => this.#rounds >= wanted)]);
  }

  /** Stops, and checks that everything took effect exactly once. */
  async finish(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
    const rounds = Array.from({ length: this.#rounds }, (_, i) => i + 1);
    const expected = rounds.flatMap((round) => [`timer ${round}`, "effect plain", "reply stamped"]);
    await this.#limit.until("all work has ended", async () => (await this.#desk.events()).length >= expected.length);
    assert.deepEqual((await this.#desk.events()).sort(), expected.sort());
    assert.equal(await this.#drumline.object<Office["Registry"]>("registry", this.#key).effects(), this.#rounds);
    const hits = await all(this.#drumline.find<Desk, "rank">("desk", "rank", { equals: this.#rounds }));
    assert.ok(hits.some(({ key }) => key === this.#key));
  }

  async #work(): Promise<void> {
    const desk = this.#desk;
    const [notes, ranks] = [this.#drumline.follow<Desk, "notes">("desk", this.#key, "notes"), desk.watch("rank")];
    assert.equal((await ranks.next()).value, 0);
    while (!this.#isStopped) {
      const round = this.#rounds + 1;
      assert.equal(await desk.note(`note ${round}`), round);
      await Promise.all([desk.remind(`${round}`, THINK_MS), desk.phone("plain"), desk.apply(`registry ${round % 4}`)]);
      assert.deepEqual((await notes.next()).value, { key: round, value: `note ${round}` });
      assert.equal((await ranks.next()).value, round);
      this.#rounds = round;
      await pause(THINK_MS);
    }
    await Promise.all([notes.return(), ranks.return()]);
  }
}
