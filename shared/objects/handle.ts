/**
 * Creates the handle (a proxy) whose methods call a replicated object. The handle does not need the object's
 * definition, because the host checks each method name.
 */

import type { WatchedValue } from "../types/watched-value.js";
import { checkObjectKey, type ObjectDefinition, type ObjectHandle, type ObjectWatch, Refusal } from "./define.js";
import type { Message } from "./message.js";
import type { ObjectAnswer } from "./port.js";
import { CALL_TRACER } from "./tracing.js";
import { decodeValue, encodeValue, isPlain } from "./value.js";
import { decodeWatchAnswer, encodeWatchQuery } from "./watch-codec.js";

/** Sends the calls of a handle to the hosts. */
export interface HandleTransport {
  call(call: Message): Promise<ObjectAnswer>;
  /**
   * Returns the keyspace name for the tracing channel `drumline:call`. If the method is absent, calls are not traced.
   */
  keyspace?(): string | undefined;
  /** Watches a query, and yields its answers until the signal aborts. */
  watch(key: string, query: Uint8Array, signal: AbortSignal): AsyncIterable<WatchedValue<unknown>>;
}

/**
 * Names for which a handle returns undefined instead of a method, because JavaScript looks them up on any object. For
 * example, it reads `then` when an async function returns the handle.
 */
const NO_METHODS: readonly string[] = ["then", "toJSON", "constructor"];

/** Creates the handle of the object with this type and key. Throws DL_ERR_INVALID_ARGUMENT for an invalid key. */
export function createObjectHandle<Definition extends ObjectDefinition>(
  type: string,
  key: string,
  transport: HandleTransport,
): ObjectHandle<Definition> {
  checkObjectKey(key);
  // The proxy accepts any method name. The compiler checks names and arguments against `Definition`.
  return new Proxy(TARGET, new Methods(type, key, transport)) as ObjectHandle<Definition>;
}

/** The proxy target that all handles share. */
const TARGET = Object.freeze({});

/** The proxy handler. It is a class instead of closures, because applications create a handle for nearly every call. */
class Methods implements ProxyHandler<object> {
  readonly #type: string;
  readonly #key: string;
  readonly #transport: HandleTransport;

  constructor(type: string, key: string, transport: HandleTransport) {
    this.#type = type;
    this.#key = key;
    this.#transport = transport;
  }

  get(_: object, name: string | symbol): unknown {
    if (typeof name !== "string" || NO_METHODS.includes(name)) return undefined;
    if (name !== "watch")
      return (...args: unknown[]) => (CALL_TRACER.hasSubscribers ? this.#trace(name, args) : this.#call(name, args));
    return (query: unknown, ...args: unknown[]) => watchOf(this.#callOf(String(query), args), this.#transport);
  }

  #trace(method: string, args: readonly unknown[]): Promise<unknown> {
    if (this.#transport.keyspace === undefined) return this.#call(method, args);
    const context = { keyspace: this.#transport.keyspace(), type: this.#type, key: this.#key, method };
    return CALL_TRACER.tracePromise(() => this.#call(method, args), context);
  }

  /** Calls a method. This is deliberately not an async function, which would cost an extra stack frame and promise. */
  #call(name: string, args: readonly unknown[]): Promise<unknown> {
    try {
      return this.#transport.call(this.#callOf(name, args)).then(unwrapAnswer);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #callOf(name: string, args: readonly unknown[]): Message {
    const type = this.#type;
    return { type, key: this.#key, name, args: encodeValue(args, `the arguments of ${type}.${name}`) };
  }
}

/** Decodes an object's answer: returns the method's return value, or throws the `Refusal` that the method threw. */
export function unwrapAnswer({ value: bytes, refusal }: ObjectAnswer): unknown {
  const value = decodeValue(bytes);
  if (refusal === undefined) return value;
  throw new Refusal(refusal, isPlain(value) ? value : {});
}

function watchOf(query: Message, transport: HandleTransport): ObjectWatch<unknown> {
  return toAbortableWatch(async function* (signal) {
    for await (const { value, index } of transport.watch(query.key, encodeWatchQuery(query), signal)) {
      yield unwrapAnswer(decodeWatchAnswer(value, index));
    }
  });
}

/** Wraps an async generator in an ObjectWatch. The signal that `read` gets aborts when the consumer stops iterating. */
export function toAbortableWatch<Answer>(read: (signal: AbortSignal) => AsyncGenerator<Answer>): ObjectWatch<Answer> {
  const left = new AbortController();
  const answers = read(left.signal);
  const watch: ObjectWatch<Answer> = {
    next: () => answers.next(),
    // Abort first: a generator that waits for a change would not handle `return` until that change arrives.
    return: () => {
      left.abort();
      return answers.return(undefined);
    },
    [Symbol.asyncIterator]: () => watch,
  };
  return watch;
}
