/**
 * Objects that use what 0.3 adds: rows, indexes, timers, expiry, effects and replies. As in bank-app.ts, they run in
 * released builds and in the present one, and a command must never change what it does.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Reply } from "../../nodehost/objects.js";
import type { Objects } from "./bank-app.js";

export const OFFICE = "office";

/** What the effects call. While it is down, they fail or hang. */
export interface Line {
  isUp: boolean;
}

/** `plain` succeeds also while the line is down. */
export type Manner = "plain" | "failing" | "hanging";

function defineRegistry({ defineObject }: Objects) {
  return defineObject("registry", {
    initial: () => ({ isClosed: false, stamps: 0, effectIds: new Set<string>() }),
    commands: {
      stamp({ state }) {
        if (state.isClosed) throw new Error("the registry is closed");
        return ++state.stamps;
      },
      setClosed({ state }, isClosed: boolean) {
        state.isClosed = isClosed;
      },
      enter: ({ state }, effectId: string) => void state.effectIds.add(effectId),
    },
    queries: { effects: ({ state }) => state.effectIds.size },
  });
}

export function defineOffice(objects: Objects, line: Line) {
  const { defineObject, collection } = objects;
  const Registry = defineRegistry(objects);
  const Desk = defineObject("desk", {
    initial: () => ({ rank: 0, events: [] as string[] }),
    collections: { notes: collection<string>({ follow: true }), files: collection<unknown>() },
    indexes: { rank: (state) => state.rank, byParity: (state) => [state.rank % 2 === 0 ? "even" : "odd", state.rank] },
    args: { note: [String] },
    internal: ["happened", "stamped"],
    authorize: (caller) => caller !== "mallory",
    commands: {
      note({ state, collections }, text: string) {
        state.rank += 1;
        return collections.notes.append(text);
      },
      file: ({ collections }, name: string, value: unknown) => collections.files.set(name, value),
      shred: ({ collections }) => collections.files.clear(),
      remind({ schedule, now }, name: string, afterMs: number) {
        schedule(name, now + afterMs, "happened", `timer ${name}`);
      },
      expire: ({ expireAt, now }, afterMs: number) => expireAt(now + afterMs),
      phone({ start }, manner: Manner) {
        start("phone", manner);
      },
      apply({ ask }, registry: string) {
        ask("stamped", Registry, registry, "stamp");
      },
      happened: ({ state }, event: string) => void state.events.push(event),
      stamped: ({ state }, reply: Reply<number>) => void state.events.push(`reply ${reply.refusal ?? "stamped"}`),
    },
    queries: { rank: ({ state }) => state.rank, events: ({ state }) => state.events },
    effects: {
      phone: {
        async run({ id, key, object, signal }, manner: Manner): Promise<string> {
          // An effect has one id in all attempts, so the registry counts effects.
          await object(Registry, key).enter(id);
          if (manner === "plain" || line.isUp) return `effect ${manner}`;
          if (manner === "hanging") await new Promise((end) => signal.addEventListener("abort", end));
          throw new Error("the line is down");
        },
        done({ state }, result: string) {
          state.events.push(result);
        },
      },
    },
  });
  return { Desk, Registry };
}

export type Office = ReturnType<typeof defineOffice>;

/** Writes the module for `--app-module`, with the `drumline/objects` at this URL. Its line is down. Returns its path. */
export function writeOfficeModule(directory: string, objectsUrl: string): string {
  const lines = [
    `import * as objects from ${JSON.stringify(objectsUrl)};`,
    `import { defineOffice } from ${JSON.stringify(import.meta.url)};`,
    "export const { Desk, Registry } = defineOffice(objects, { isUp: false });",
  ];
  const path = join(directory, `${OFFICE}.mjs`);
  mkdirSync(directory, { recursive: true });
  writeFileSync(path, `${lines.join("\n")}\n`);
  return path;
}
