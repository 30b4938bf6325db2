/**
 * A lock with a lease: it is free again if its holder does not renew it in time. Each holder gets a greater fencing
 * token, by which a guarded resource can refuse a holder that has lost the lock without knowing it.
 */
import { defineObject, Refusal } from "drumline/objects";

export const Lock = defineObject("lock", {
  initial: () => ({ isHeld: false, token: 0 }),
  args: { acquire: [Number], renew: [Number, Number], release: [Number] },
  commands: {
    /** Returns the fencing token. */
    acquire({ state, now, wakeAt }, leaseMs) {
      if (state.isHeld) throw new Refusal("held");
      state.isHeld = true;
      state.token += 1;
      wakeAt(now + leaseMs);
      return state.token;
    },
    renew({ state, now, wakeAt }, token, leaseMs) {
      if (!state.isHeld || token !== state.token) throw new Refusal("lost");
      wakeAt(now + leaseMs);
    },
    release({ state, wakeAt }, token) {
      if (token !== state.token) return;
      state.isHeld = false;
      wakeAt(undefined);
    },
  },
  alarm({ state }) {
    state.isHeld = false;
  },
  queries: { isHeld: ({ state }) => state.isHeld },
});
