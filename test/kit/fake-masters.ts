/** A real MasterClient whose calls are answered by a function, for tests that need no masters. */
import type { TestContext } from "node:test";
import { MasterClient } from "../../shared/client/index.js";
import { MasterCallSender } from "../../shared/client/masters/index.js";

/** A test has one fake at a time: the newest one answers the calls of all clients. */
export function fakeMasters(t: TestContext, answer: (method: unknown, request: object) => object): MasterClient {
  t.mock.restoreAll();
  t.mock.method(MasterCallSender.prototype, "call", async (method: unknown, request: object) =>
    answer(method, request),
  );
  const masters = new MasterClient("127.0.0.1:1");
  t.after(() => masters.close());
  return masters;
}
