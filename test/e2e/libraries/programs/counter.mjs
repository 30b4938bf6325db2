/** An object that is open to pages, and a page in Node. */
import { connect } from "drumline/browser";
import { defineObject } from "drumline/objects";
import { WebSocket } from "ws";

export const Counter = defineObject("counter", {
  initial: () => ({ count: 0 }),
  args: { add: [] },
  authorize: () => true,
  commands: { add: ({ state }) => ++state.count },
  queries: { caller: ({ caller }) => caller },
});

export function pageOf(port, cookie) {
  class WithCookie extends WebSocket {
    constructor(url, protocol) {
      super(url, protocol, { headers: { cookie } });
    }
  }
  return connect(`ws://127.0.0.1:${port}/objects`, { WebSocket: WithCookie, timeoutMs: 60_000 });
}
