/** The ledger, and objects with much data. */
import { randomBytes } from "node:crypto";
import { collection, defineObject } from "../../nodehost/objects.js";

import { Ledger } from "./ledger-app.js";

export { Ledger };

/** Random, so that compression does not shorten a transfer. */
const textOf = (chars: number): string => randomBytes((chars * 3) / 4).toString("base64");

export const Archive = defineObject("archive", {
  initial: () => ({}),
  collections: { rows: collection<string>({ follow: true }) },
  commands: {
    addMegabyte({ collections }) {
      for (let i = 0; i < 1_000; i++) collections.rows.append(textOf(1_000));
    },
  },
});

export const Note = defineObject("note", {
  initial: () => ({ text: "" }),
  commands: {
    write({ state }, text: string) {
      state.text = text;
    },
    tell({ send }, key: string, number: number) {
      send(Ledger, key, "add", number);
    },
  },
  queries: { read: ({ state }) => state.text },
});
