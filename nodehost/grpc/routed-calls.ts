/** Serves each call with the replica on this host, or forwards it if this host cannot serve it. */

import { createCallTimeLimits, type HostCallSender, LatestValue } from "../../shared/client/port.js";
import { NODE_HOST_SERVICE, type Received, type Sent } from "../../shared/wire/index.js";
import type { CallForwarder } from "./call-forwarder.js";
import type { GrpcCallContext, LocalCalls } from "./local-calls.js";

type RemoteCall<T> = (link: HostCallSender, timeoutMs: number) => Promise<T>;

const NOTHING = new Uint8Array(0);

type Replies = AsyncIterator<Sent.WatchReply>;

/** Serves proposals, reads, watches and sessions with the local replica, or else forwards them to another host. */
export class RoutedCalls {
  readonly #local: LocalCalls;
  readonly #forwarder: Pick<CallForwarder, "forward" | "forCaller">;

  constructor(local: LocalCalls, forwarder: Pick<CallForwarder, "forward" | "forCaller">) {
    this.#local = local;
    this.#forwarder = forwarder;
  }

  async propose(request: Received.ProposeRequest, limit: GrpcCallContext): Promise<Sent.ProposeReply> {
    try {
      return await this.#local.propose(request, limit);
    } catch (refusal) {
      return await this.#forward(refusal, { request, limit }, async (link, timeoutMs) => {
        const question = { propose: { ...request, timeoutMs } };
        return (await link.ask(request.shardId, question, createCallTimeLimits(timeoutMs, limit.signal))).propose ?? {};
      });
    }
  }

  async proposeBatch(request: Received.ProposeBatchRequest, limit: GrpcCallContext): Promise<Sent.ProposeBatchReply> {
    try {
      return await this.#local.proposeBatch(request, limit);
    } catch (refusal) {
      return await this.#forward(refusal, { request, limit }, async (link, timeoutMs) => {
        const question = { proposeBatch: { ...request, timeoutMs } };
        return (
          (await link.ask(request.shardId, question, createCallTimeLimits(timeoutMs, limit.signal))).proposeBatch ?? {}
        );
      });
    }
  }

  async read(request: Received.ReadRequest, limit: GrpcCallContext): Promise<Sent.ReadReply> {
    try {
      return await this.#local.read(request, limit);
    } catch (refusal) {
      return await this.#forward(refusal, { request, limit }, async (link, timeoutMs) => {
        let reply: Sent.ReadReply = {};
        // Refuses the answer if there is no memory for it.
        await limit.bytes.lookUp(async () => {
          const question = { read: { ...request, timeoutMs } };
          reply = (await link.ask(request.shardId, question, createCallTimeLimits(timeoutMs, limit.signal))).read ?? {};
          return reply.data;
        });
        return reply;
      });
    }
  }

  /**
   * Starts a watch, here or on another host. It ends with an error, or when the signal of `limit` aborts. The iterator
   * keeps no reference to a reply that it has returned, so the reply's memory can be freed.
   */
  watch(request: Received.WatchRequest, limit: GrpcCallContext): AsyncIterable<Sent.WatchReply> {
    let replies: Replies | undefined;
    const open = async (opened: Replies): Promise<IteratorResult<Sent.WatchReply>> => {
      const first = await opened.next();
      replies = opened;
      return first;
    };
    const next = async (): Promise<IteratorResult<Sent.WatchReply>> => {
      if (replies !== undefined) return replies.next();
      try {
        return await open(this.#local.watch(request, limit));
      } catch (refusal) {
        return await this.#forward(refusal, { request, limit }, ({ address }, timeoutMs) => {
          const call = createCallTimeLimits(timeoutMs, limit.signal);
          const link = this.#forwarder.forCaller(address, limit.metadata);
          return open(relay(link.newest(NODE_HOST_SERVICE.watch, { ...request, timeoutMs }, call, true), limit));
        });
      }
    };
    const leave = async (): Promise<IteratorResult<Sent.WatchReply>> =>
      (await replies?.return?.()) ?? { done: true, value: undefined };
    return { [Symbol.asyncIterator]: () => ({ next, return: leave }) };
  }

  async openSession(request: Received.OpenSessionRequest, limit: GrpcCallContext): Promise<Sent.Session> {
    try {
      return await this.#local.openSession(request, limit);
    } catch (refusal) {
      return await this.#forward(refusal, { request, limit }, (link, timeoutMs) =>
        link.call(
          NODE_HOST_SERVICE.openSession,
          { ...request, timeoutMs },
          createCallTimeLimits(timeoutMs, limit.signal),
        ),
      );
    }
  }

  async closeSession(request: Received.CloseSessionRequest, limit: GrpcCallContext): Promise<object> {
    try {
      return await this.#local.closeSession(request, limit);
    } catch (refusal) {
      const shardId = request.session?.shardId ?? 0;
      const { timeoutMs } = request;
      return await this.#forward(refusal, { request: { shardId, timeoutMs }, limit }, (link, leftMs) =>
        link.call(
          NODE_HOST_SERVICE.closeSession,
          { ...request, timeoutMs: leftMs },
          createCallTimeLimits(leftMs, limit.signal),
        ),
      );
    }
  }

  #forward<T>(
    refusal: unknown,
    { request, limit }: { readonly request: { shardId: number; timeoutMs: number }; readonly limit: GrpcCallContext },
    call: RemoteCall<T>,
  ): Promise<T> {
    const { signal, metadata } = limit;
    const { timeoutMs, shardId } = request;
    return this.#forwarder.forward({ shardId, refusal, metadata, timeoutMs, signal }, call);
  }
}

/**
 * Relays the newest reply of a watch that runs on another host. While a reply waits for a slow reader, it counts
 * against the memory limit.
 *
 * A reply's data is cleared after delivery. Otherwise its memory would not be freed, because each generator that
 * forwards a reply keeps a reference to that reply while it waits for the next one.
 */
async function* relay(
  source: AsyncIterable<Received.WatchReply>,
  limit: GrpcCallContext,
): AsyncGenerator<Sent.WatchReply> {
  const waiting = limit.bytes.sibling();
  const newest = new LatestValue<Received.WatchReply>();
  const read = async (): Promise<void> => {
    for await (const reply of source) {
      waiting.setAnswer(0);
      waiting.admit(reply.data.length);
      newest.put(reply);
    }
  };
  read().then(
    () => newest.end(),
    (error: unknown) => newest.end(error),
  );
  try {
    for await (const reply of newest.read()) {
      limit.bytes.setAnswer(reply.data.length);
      waiting.setAnswer(0);
      yield reply;
      reply.data = NOTHING;
    }
  } finally {
    waiting.end();
  }
}
