/** A state machine whose every read blocks its host for 10 ms. Hosts load this file as an app module. */
import type { App } from "../../../nodehost/index.js";

const READ_MS = 10;

export const app: App = {
  name: "slow",
  kind: "memory",
  create: () => ({
    update: () => ({ value: 0 }),
    lookup() {
      for (const endMs = performance.now() + READ_MS; performance.now() < endMs;);
      return "done";
    },
    async saveSnapshot() {},
    async recoverFromSnapshot() {},
    close() {},
  }),
};
