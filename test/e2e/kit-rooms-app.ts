/** The objects of kit-rooms.ts and kit-rooms-limits.ts. */
import { z } from "zod";
import { collection, defineObject, encodeValue } from "../../nodehost/objects.js";
import { LIMITS } from "../../shared/limits.js";

export const Room = defineObject("room", {
  initial: () => ({ said: 0 }),
  collections: { lines: collection<{ n: number; text: string }>({ follow: true }) },
  indexes: { said: (state) => (state.said % 5 === 0 ? undefined : state.said) },
  commands: {
    say({ state, collections }, n: number, text: string) {
      // A writer repeats a call whose outcome is unknown.
      if (n <= state.said) return n;
      state.said += 1;
      return collections.lines.append({ n, text });
    },
  },
});

/** A text that has this many bytes as a value. */
export function sized(bytes: number): string {
  return "x".repeat(2 * bytes - encodeValue("x".repeat(bytes - 4), "a text").length - 4);
}

const LIST = z.enum(["small", "large"]);
const TAG = z.union([z.null(), z.string(), z.array(z.union([z.string(), z.number()]))]);

export const Edge = defineObject("edge", {
  initial: () => ({ tag: null as z.infer<typeof TAG> }),
  collections: {
    named: collection<string>(),
    sent: collection<string>(),
    small: collection<string>(),
    large: collection<string>({ follow: true }),
  },
  indexes: { tag: (state) => state.tag ?? undefined },
  args: {
    tag: [TAG],
    set: [z.array(z.string()), z.array(z.number())],
    append: [z.string()],
    fill: [LIST, z.number(), z.number()],
    get: [z.string()],
    text: [z.number()],
    count: [LIST, z.number()],
  },
  commands: {
    tag({ state }, tag: z.infer<typeof TAG>) {
      state.tag = tag;
    },
    set({ collections }, keys: string[], sizes: number[]) {
      for (const [i, key] of keys.entries()) collections.named.set(key, sized(sizes[i] ?? 0));
    },
    append: ({ collections }, text: string) => collections.sent.append(text),
    fill({ collections }, name: z.infer<typeof LIST>, count: number, bytes: number) {
      const row = sized(bytes);
      for (let i = 0; i < count; i++) collections[name].append(row);
    },
  },
  queries: {
    get: ({ collections }, key: string) => collections.named.get(key),
    keys: ({ collections }) => collections.named.list({ limit: 10 }).map(({ key }) => key),
    text: (_, bytes: number) => sized(bytes),
    largest: () => sized(LIMITS.objectQueryBytesMax),
    count: ({ collections }, name: z.infer<typeof LIST>, limit: number) => collections[name].list({ limit }).length,
  },
});
