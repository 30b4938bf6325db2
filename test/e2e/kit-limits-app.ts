/** The objects of object-limits.long.test.ts. They make values of any size and depth on the host. */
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

export const Box = defineObject("box", {
  initial: () => ({ value: null as unknown }),
  args: {
    fill: [SHAPE],
    lengthen: [],
    deepen: [],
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
    give: (_, shape) => make(shape),
    refuse: (_, code, shape) => refuse(code, shape),
    post({ send }, to, name, shapes) {
      for (const shape of shapes) send(Box, to, name as "count", make(shape));
    },
    fail(_, _value: unknown) {
      throw new Error("a bug");
    },
  },
  queries: {
    counted: ({ state }) => Number(state.value),
    look: (_, shape) => make(shape),
    object: (_, code, shape) => refuse(code, shape),
    takes: (_, value) => JSON.stringify(value).length,
  },
});
