/** The application of the regression and overload benchmarks. It uses only what release 0.6 offers. */
export type ObjectsModule = typeof import("../../../nodehost/objects.js");

export const FOLDER_ROWS = 50;

const cell = new Int32Array(new SharedArrayBuffer(4));

/** Blocks the thread without using a core, so that hosts which share a machine behave as if each had its own. */
function block(durationMs: number): void {
  if (durationMs > 0) Atomics.wait(cell, 0, 0, durationMs);
}

/** Takes `drumline/objects` of the measured build, because a host needs definitions from its own package. */
export function defineApp({ defineObject, collection }: ObjectsModule) {
  const Account = defineObject("account", {
    initial: () => ({ balance: 0, note: "" }),
    args: { depositOverHttp: [Number] },
    commands: {
      /** HTTP needs a schema, whose check `deposit` should not pay for. */
      depositOverHttp({ state }, workMs: number) {
        block(workMs);
        return ++state.balance;
      },
      deposit({ state }, workMs: number) {
        block(workMs);
        return ++state.balance;
      },
      depositWithNote({ state }, note: string) {
        state.note = note;
        return ++state.balance;
      },
    },
    queries: {
      balance({ state }, workMs: number) {
        block(workMs);
        return state.balance;
      },
    },
  });
  const Folder = defineObject("folder", {
    initial: () => ({}),
    collections: { documents: collection<string>() },
    commands: { add: ({ collections }, body: string) => collections.documents.append(body) },
    queries: {
      sizes: ({ collections }) => collections.documents.list({ limit: FOLDER_ROWS }).map(({ value }) => value.length),
    },
  });
  return { Account, Folder };
}

export type App = ReturnType<typeof defineApp>;
