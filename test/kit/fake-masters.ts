/** A real MasterClient whose calls are answered by a function, for tests that need no masters. */
import type { TestContext } from "node:test";
import { MasterClient } from "../../shared/client/index.js";
import { MasterCallSender } from "../../shared/client/masters/index.js";
import type { Method } from "../../shared/wire/index.js";

type AnyMethod = Method<never, unknown, object, unknown>;

/**
 * A test has one fake at a time: the newest one answers the calls of all clients. Answers are encoded and decoded, so
 * that the fields which they leave out have their zeros.
 */
export function fakeMasters(t: TestContext, answer: (method: unknown, request: object) => object): MasterClient {
  t.mock.restoreAll();
  t.mock.method(MasterCallSender.prototype, "call", async (method: AnyMethod, request: object) =>
    method.responseDeserialize(method.responseSerialize(await answer(method, request))),
  );
  const masters = new MasterClient("127.0.0.1:1");
  t.after(() => masters.close());
  return masters;
}
