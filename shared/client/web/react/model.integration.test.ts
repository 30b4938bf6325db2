/**
 * Runs the hooks in React against a model of a web server, on a mock clock. Each seed draws mounts, unmounts, logins,
 * logouts, invitations, removals, rows, calls and lost connections. Every render and every request is checked.
 */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { createElement as h, StrictMode } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";
import { seededRandom } from "../../../../nodehost/testkit/seeded-random.js";
import { seedsOf } from "../../../../test/kit/volume.js";
import type { ObjectDefinition } from "../../../objects/definition.js";
import { type BrowserClient, connect, isRefusal } from "../browser/index.js";
import type { BrowserRequest, FollowRequest, Reply, WatchRequest } from "../browser/protocol.js";
import { decodeBrowserValue, encodeBrowserValue } from "../browser/values.js";
import { useConnection, useFollow, useWatch } from "./index.js";

type Room = ObjectDefinition<object, { who(context: never): string }, { label(): string }>;

const ROOMS = ["a", "b", "c", "d"];
/** `label` is a query. `all` is followed from its first row, and `new` with `last: 0`. */
const HOOKS = ROOMS.flatMap((room) => ["label", "all", "new"].map((name) => `${room} ${name}`));
const WATCHES_MAX = 6;
const TICK_MS = 100;
const LIMITS = { heartbeatMs: 1e8, messageBytes: 1e6, messagesPerSecond: 100, openCalls: 64 };
const FAILURE = {
  kind: "failure",
  detail: undefined,
  outcome: "rejected",
  timeMs: undefined,
  isPassing: false,
} as const;

/** What the server has, and what the page should show. */
class Model {
  nowMs = 0;
  /** The user of the page's cookie; "" for none. */
  cookie = "ann";
  /** Pairs of user and room. */
  readonly members = new Set<string>();
  readonly rows = new Map(ROOMS.map((room) => [room, 0]));
  mounted: readonly string[] = [];
  socket: Socket | undefined;
  /** The user of the last connection. */
  owner = "";
  /** For each hook, the key after which its list begins. */
  readonly begins = new Map<string, number>();
  lastRetryMs = -Infinity;
  /** Exceptions inside React or the client would not reach the test. */
  readonly faults: string[] = [];

  check(holds: boolean, fault: string): void {
    if (!holds) this.faults.push(`at ${this.nowMs} ms: ${fault}`);
  }
}

/** One connection. The server reads a request immediately, and its replies arrive with the next tick. */
class Socket extends EventTarget {
  binaryType = "";
  /** For each hook whose last reply was an error, the time of that reply. */
  readonly failedMs = new Map<string, number>();
  readonly #model: Model;
  readonly #user: string;
  readonly #watches = new Map<number, { request: WatchRequest | FollowRequest; sent: number | undefined }>();
  /** The id of the last request of each hook. The client drops the replies to earlier requests. */
  readonly #newest = new Map<number, string>();
  #replies: Reply[];

  constructor(model: Model) {
    super();
    model.socket = this;
    this.#model = model;
    this.#user = model.cookie;
    this.#replies = [{ kind: "welcome", caller: this.#user, timeMs: 0, ...LIMITS }];
  }

  send(data: Uint8Array): void {
    const request = decodeBrowserValue(data) as BrowserRequest;
    if (request.kind === "stop") for (const ids of [this.#watches, this.#newest]) ids.delete(request.id);
    else if (request.kind === "call") this.#answer(request.id, this.#user);
    else if (request.kind === "watch" || request.kind === "follow") this.#open(request);
  }

  close(): void {
    if (this.#model.socket === this) this.#model.socket = undefined;
  }

  end(code: number): void {
    this.dispatchEvent(Object.assign(new Event("close"), { code, reason: "" }));
  }

  #open(request: WatchRequest | FollowRequest): void {
    const model = this.#model;
    const hook = `${request.key} ${request.name}`;
    const unused = [...this.#watches.keys()].filter((id) => !model.mounted.includes(this.#newest.get(id) ?? ""));
    model.check(unused.length === 0, `${hook} opens before an unused watch has ended`);
    if (this.failedMs.has(hook)) {
      model.check(model.nowMs - model.lastRetryMs >= 200, "over five retries a second");
      model.lastRetryMs = model.nowMs;
    }
    this.#newest.set(request.id, hook);
    if (this.#watches.size < WATCHES_MAX) this.#watches.set(request.id, { request, sent: undefined });
    else this.#replies.push({ ...FAILURE, id: request.id, code: "DL_ERR_SYSTEM_BUSY" });
  }

  #answer(id: number, value: unknown, refusal?: string): void {
    this.#replies.push({ kind: "answer", id, value: encodeBrowserValue(value), refusal });
  }

  /** Every value names its user, so a render can tell whose it is. */
  #serve(): void {
    const user = this.#user;
    for (const [id, watch] of this.#watches) {
      const { request, sent } = watch;
      const upTo = this.#model.rows.get(request.key) ?? 0;
      if (!this.#model.members.has(`${user} ${request.key}`)) {
        this.#watches.delete(id);
        if (request.kind === "watch") this.#answer(id, { user }, "stranger");
        else this.#replies.push({ ...FAILURE, id, code: "DL_ERR_NOT_AUTHORIZED" });
      } else if (sent !== upTo && request.kind === "watch") this.#answer(id, `${user} ${upTo}`);
      else if (sent !== upTo && request.kind === "follow") {
        const after = sent ?? (request.last === undefined ? request.after : upTo);
        const rows = keysOf(after, upTo).map((key) => [key, encodeBrowserValue(`${user} ${key}`)]);
        this.#replies.push({ kind: "rows", id, born: 1, upTo, value: encodeBrowserValue(rows) });
      }
      watch.sent = upTo;
    }
  }

  tick(): void {
    const model = this.#model;
    if (this.#user === "") this.end(4401);
    else this.#serve();
    for (const reply of this.#replies.splice(0)) {
      if (model.socket !== this) return;
      if (reply.kind === "welcome" && model.owner !== this.#user) model.begins.clear();
      model.owner = this.#user;
      const hook = "id" in reply ? this.#newest.get(reply.id) : undefined;
      if (hook !== undefined && model.mounted.includes(hook)) {
        if (reply.kind === "failure" || Object(reply).refusal) this.failedMs.set(hook, model.nowMs);
        else this.failedMs.delete(hook);
        if (reply.kind === "rows" && hook.endsWith("new") && !model.begins.has(hook))
          model.begins.set(hook, reply.upTo);
      }
      this.dispatchEvent(Object.assign(new Event("message"), { data: encodeBrowserValue(reply) }));
    }
  }

  /** Forgets a hook that no component uses. */
  forget(hook: string): void {
    this.failedMs.delete(hook);
    for (const [id, name] of this.#newest) if (name === hook) this.#newest.delete(id);
  }
}

function keysOf(after: number, upTo: number): number[] {
  return Array.from({ length: upTo - after }, (_, i) => after + 1 + i);
}

interface Shown {
  readonly hook: string | undefined;
  readonly values: readonly string[];
  readonly error: (Error & { readonly code?: string }) | undefined;
}

/** Returns a function that renders one component for each hook, and the last render of each component. */
function mount(t: TestContext, page: BrowserClient, model: Model) {
  const shown: Shown[] = [];
  function Slot({ at, hook }: { at: number; hook: string | undefined }) {
    const [key = "", name] = hook?.split(" ") ?? [];
    const room = page.object<Room>("room", key);
    const { caller } = useConnection(page);
    const watch = useWatch(name === "label" ? room : undefined, "label");
    const isFollow = name === "all" || name === "new";
    const follow = useFollow(isFollow ? room : undefined, name ?? "", name === "new" ? { last: 0 } : {});
    const values = watch.value === undefined ? follow.rows.map(({ value }) => String(value)) : [watch.value];
    const error = watch.error ?? follow.error;
    const users = [...values.map((value) => value.split(" ")[0]), ...(isRefusal(error) ? [error.data["user"]] : [])];
    model.check(
      users.every((user) => user === caller),
      `${hook} shows the data of ${users} to ${caller}`,
    );
    model.check(page.state !== "refused" || caller === undefined, `a refused page names ${caller}`);
    shown[at] = { hook, values, error };
    return null;
  }
  // The components render nothing, so React needs no more of a document than this.
  const container = { nodeType: 1, tagName: "div", addEventListener() {}, ownerDocument: null };
  const root = createRoot(container as never);
  t.after(() => root.unmount());
  const render = (hooks: readonly (string | undefined)[]): void => {
    for (const hook of model.mounted.filter((old) => !hooks.includes(old))) {
      model.begins.delete(hook);
      model.socket?.forget(hook);
    }
    model.mounted = hooks.filter((hook) => hook !== undefined);
    shown.length = Math.min(shown.length, hooks.length);
    flushSync(() => root.render(h(StrictMode, null, ...hooks.map((hook, at) => h(Slot, { key: at, at, hook })))));
  };
  return { shown, render };
}

/** Checks the page when nothing has happened for 30 s. */
function checkSettled(model: Model, shown: readonly Shown[], keepLoops: boolean): void {
  const { cookie } = model;
  const isAllowed = (hook: string): boolean => model.members.has(`${cookie} ${hook.split(" ")[0]}`);
  const isFull = new Set(model.mounted.filter(isAllowed)).size >= WATCHES_MAX;
  for (const { hook, values, error } of shown) {
    const [room = "", name] = hook?.split(" ") ?? [];
    const upTo = model.rows.get(room) ?? 0;
    if (hook === undefined) assert.deepEqual([values, error], [[], undefined]);
    else if (cookie === "")
      assert.deepEqual([values, error?.code], [[], keepLoops ? undefined : "DL_ERR_NOT_LOGGED_IN"]);
    else if (!isAllowed(hook) || (isFull && error?.code === "DL_ERR_SYSTEM_BUSY"))
      assert.ok(error, `${hook} has an error`);
    else {
      const keys = name === "label" ? [upTo] : keysOf(model.begins.get(hook) ?? 0, upTo);
      assert.deepEqual([hook, values, error], [hook, keys.map((key) => `${cookie} ${key}`), undefined]);
    }
  }
}

/** Puts the timers on the model's clock. Returns a function that runs those that are due. */
function mockTimers(t: TestContext, model: Model): () => void {
  const timers = new Set<{ readonly dueMs: number; readonly run: () => void }>();
  t.mock.method(globalThis, "setTimeout", (run: () => void, ms = 0) => {
    const timer = { dueMs: model.nowMs + ms, run };
    timers.add(timer);
    return timer;
  });
  t.mock.method(globalThis, "clearTimeout", (timer: never) => timers.delete(timer));
  return () => {
    for (const timer of timers) if (timer.dueMs <= model.nowMs && timers.delete(timer)) timer.run();
  };
}

async function run(t: TestContext, seed: number): Promise<void> {
  const [random, model, keepLoops] = [seededRandom(seed), new Model(), seed % 2 === 0];
  const pick = <T>(all: readonly T[]): T => all[random.int(all.length)] as T;
  const runDueTimers = mockTimers(t, model);
  for (const clock of [performance, Date]) t.mock.method(clock, "now", () => model.nowMs);
  t.mock.method(Math, "random", () => random.next());
  const page = connect("http://server/objects", { keepLoops, timeoutMs: 240_000, WebSocket: Socket.bind(null, model) });
  t.after(() => page.close());
  const { shown, render } = mount(t, page, model);
  const pass = async (ms: number): Promise<void> => {
    await nextTurn();
    for (let left = ms; left > 0; left -= TICK_MS) {
      model.nowMs += TICK_MS;
      runDueTimers();
      await nextTurn();
      model.socket?.tick();
      await nextTurn();
      for (const [hook, failedMs] of model.socket?.failedMs ?? []) {
        model.check(model.nowMs - failedMs <= 30_000, `${hook} has not tried again for 30 s`);
        model.check(
          shown.every((one) => one.hook !== hook || one.error !== undefined),
          `${hook} has lost its error`,
        );
      }
    }
    assert.deepEqual(model.faults, []);
  };
  let logins = 0;
  const call = (): void => {
    const [user, login] = [model.cookie, logins];
    const isCurrent = (): boolean => logins === login && user !== "";
    page
      .object<Room>("room", "a")
      .who()
      .then(
        (answer) => model.check(answer === user || logins > login, `a call of ${user} ran as ${answer}`),
        (error) => model.check(!isCurrent(), `a call of ${user} failed: ${error}`),
      );
  };
  const logIn = (): void => {
    logins += 1;
    model.cookie = pick(["ann", "ann", "bob", ""]);
    page.reconnect();
    call();
  };
  const append = (): void => {
    for (const [room, count] of model.rows) model.rows.set(room, count + random.int(2));
  };
  const steps = [
    ...[logIn, call, append, append],
    () => render(Array.from({ length: random.int(12) }, () => pick([...HOOKS, undefined]))),
    () => render([...shown.map(({ hook }) => hook).slice(random.int(2)), pick(HOOKS)]),
    () => model.socket?.end(1006),
    () => model.members.delete(`${pick(["ann", "bob"])} ${pick(ROOMS)}`),
    () => ["ann", "bob"].map((user) => model.members.add(`${user} ${pick(ROOMS)}`)),
  ];
  for (let round = 0; round < 8; round++) {
    for (let step = 0; step < 10; step++) {
      pick(steps)();
      await pass(pick([0, 0, 100, 300, 2_000]));
    }
    await pass(31_000);
    checkSettled(model, shown, keepLoops);
  }
}

// React asks the window for the current event, and for the element that has the focus.
Object.assign(globalThis, { window: { HTMLIFrameElement: class {} } });

for (const seed of seedsOf(12, 40)) {
  test(`hooks show what the model says, and only to its user: seed ${seed}`, (t) => run(t, seed));
}
