/** The objects of object-limits.long.test.ts. They make values of any size and depth on the host. */
import { existsSync } from "node:fs";
import { defineObject, Refusal } from "../../nodehost/objects.js";

/** A value without its content: `chars` characters within `levels` arrays. */
export interface Shape {
  readonly chars?: number;
  readonly levels?: number;
}

export function make({ chars = 0, levels = 0 }: Shape): unknown {
  let value: unknown = "x".repeat(chars);
  for (let level = 0; level < levels; level++) value = [value];
  return value;
}

function anything<T>() {
  return { "~standard": { validate: (value: unknown) => ({ value: value as T }) } } as {
    readonly "~standard": { validate(value: unknown): { value: T }; readonly types?: { input: T; output: T } };
  };
}

const ANY = anything<unknown>();
const SHAPE = anything<Shape>();

function refuse(code: string, shape: Shape): never {
  throw new Refusal(code, { value: make(shape) });
}

function sleep(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** The key to which an object passes messages on: "b>c" for "a>b>c". */
function nextOf(key: string): string {
  return key.slice(key.indexOf(">") + 1);
}

export const LONG_NAME = "t".repeat(64);

export const LongNamed = defineObject(LONG_NAME, {
  initial: () => ({ count: 0 }),
  args: { add: [] },
  commands: { add: ({ state }) => ++state.count },
  queries: { count: ({ state }) => state.count },
});

export const Box = defineObject("box", {
  initial: () => ({ value: null as unknown }),
  args: {
    fill: [SHAPE],
    lengthen: [],
    deepen: [],
    stretch: [Number],
    count: [ANY],
    give: [SHAPE],
    refuse: [String, SHAPE],
    post: [String, String, anything<readonly Shape[]>()],
    look: [SHAPE],
    object: [String, SHAPE],
    takes: [ANY],
  },
  commands: {
    fill({ state }, shape) {
      state.value = make(shape);
    },
    lengthen({ state }) {
      state.value = `${state.value}x`;
    },
    deepen({ state }) {
      let inner = state.value as unknown[];
      while (Array.isArray(inner[0])) inner = inner[0];
      inner[0] = [inner[0]];
    },
    count({ state }, _) {
      state.value = Number(state.value) + 1;
      return state.value;
    },
    /** Makes the stored array long, and empty again: so many elements never fit into a state. */
    stretch({ state }, length) {
      const list = state.value as unknown[];
      list[length - 1] = 1;
      list.length = 0;
    },
    sleep: (_, ms: number) => sleep(ms),
    /** Slow as long as the file exists, so that calls pile up. */
    dawdle({ state }, file: string) {
      if (existsSync(file)) sleep(20);
      state.value = Number(state.value) + 1;
    },
    /** Sends a message that is no larger than its own. */
    relay({ key, send }, value: unknown) {
      send(Box, nextOf(key), nextOf(key).includes(">") ? "relay" : "count", value);
    },
    /** Sends messages that are larger than its own. */
    burst({ key, send }, shapes: readonly Shape[]) {
      for (const shape of shapes) send(Box, nextOf(key), "relay", make(shape));
    },
    postBurst({ send }, to: string, shapes: readonly Shape[]) {
      send(Box, to, "burst", shapes);
    },
    wake: ({ now, wakeAt }) => wakeAt(now),
    postLong: ({ send }, to: string) => send(LongNamed, to, "add"),
    give: (_, shape) => make(shape),
    refuse: (_, code, shape) => refuse(code, shape),
    post({ send }, to, name, shapes) {
      for (const shape of shapes) send(Box, to, name as "count", make(shape));
    },
    fail(_, _value: unknown) {
      throw new Error("a bug");
    },
  },
  alarm({ key, send }) {
    send(Box, nextOf(key), "relay", 0);
  },
  queries: {
    counted: ({ state }) => Number(state.value),
    look: (_, shape) => make(shape),
    object: (_, code, shape) => refuse(code, shape),
    takes: (_, value) => JSON.stringify(value).length,
  },
});
