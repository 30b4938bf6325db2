/**
 * Messages between a host and the worker threads of its state machines, and the conversion of errors and bytes. Nothing
 * is validated here, because both ends belong to the same build.
 *
 * Invariant: the `bytes` field of a request or an answer has a buffer of its own. That buffer is transferred, so the
 * sender cannot use it afterwards.
 */

import {
  type ErrorCode,
  errorDetailOf,
  isOpError,
  OpError,
  type Outcome,
  systemErrorCode,
} from "../../shared/errors.js";
import { isBytes, isError } from "../../shared/kinds.js";
import { stackOf } from "../../shared/text/thrown.js";
import type { InheritedSlots, MachinePlace, SnapshotFileInfo, StateMachineWithKind } from "../rsm/index.js";

/** Parameters of a new thread. */
export interface StateMachineThreadParams {
  /** URL of the module that makes the state machines. */
  readonly module: string;
  /** Name of the factory that the module exports. */
  readonly exportName: string;
  /**
   * Shared memory that the host can read after the thread has died, to find out what crashed the thread. Element 0 is
   * the number of the state machine whose code is running, or 0 if none is. The number is negated while that state
   * machine serves a read. Element 1 counts the entries of its current batch that it has applied.
   */
  readonly running: Int32Array;
}

/** A request of the host to one state machine. */
export type StateMachineRequest = { readonly machine: number; readonly bytes?: Uint8Array } & (
  | {
      readonly to: "create";
      readonly kind: StateMachineWithKind["kind"];
      readonly shardId: number;
      readonly replicaId: number;
      readonly place: MachinePlace;
    }
  | { readonly to: "open" | "sync" | "hash" | "verify" | "close" }
  | { readonly to: "update"; readonly bytes: Uint8Array }
  | { readonly to: "lookup" | "keyOfQuery"; readonly query: unknown }
  | { readonly to: "retain"; readonly slots: InheritedSlots }
  | { readonly to: "prepare"; readonly prepared: number }
  | { readonly to: "save"; readonly stream: number; readonly prepared: number }
  | { readonly to: "recover"; readonly stream: number; readonly files: readonly SnapshotFileInfo[] }
);

/**
 * A request that a state machine sends to the host's end of a snapshot stream, while it saves or recovers its state.
 */
export type SnapshotStreamRequest = { readonly stream: number; readonly bytes?: Uint8Array } & (
  | { readonly to: "write"; readonly bytes: Uint8Array }
  | { readonly to: "next" }
  | { readonly to: "addFile"; readonly fileId: number; readonly path: string; readonly metadata: Uint8Array }
);

/** The answer to a call between the threads. `value` is cloned, and `bytes` is transferred. */
export interface Answer {
  readonly value?: unknown;
  readonly bytes?: Uint8Array;
  /** The result of `getSizeBytes` after a request that has changed the state. The host needs it without a wait. */
  readonly sizeBytes?: number | undefined;
}

/** A thrown value: an OpError, another error, or anything else as text. */
export type SerializedError =
  | { readonly code: ErrorCode; readonly detail: string; readonly outcome: Outcome; readonly stack: string }
  | { readonly name: string; readonly message: string; readonly system: string | undefined; readonly stack: string }
  | { readonly text: string };

/**
 * Thrown when a state machine returns an invalid result. Only its text is sent to the host, so that the error message
 * is the same as for a state machine in the host's main thread.
 */
export class InvalidResultError extends Error {}

/** Converts a thrown value to a form that can be posted to another thread. `deserializeError` restores it. */
export function serializeError(error: unknown): SerializedError {
  if (isOpError(error)) {
    const { code, outcome } = error;
    return { code, outcome, detail: errorDetailOf(error), stack: stackOf(error) };
  }
  if (error instanceof InvalidResultError) return { text: error.message };
  if (!isError(error)) return { text: String(error) };
  return { name: error.name, message: error.message, system: systemErrorCode(error), stack: stackOf(error) };
}

/** Restores everything that a host checks or logs: code, name, message, stack, and system codes such as EIO. */
export function deserializeError(thrown: SerializedError): unknown {
  if ("text" in thrown) return thrown.text;
  if ("outcome" in thrown) {
    const { code, detail, outcome, stack } = thrown;
    const error = new OpError(code, detail === "" ? undefined : detail, { outcome });
    error.stack = stack;
    return error;
  }
  const error = new Error(thrown.message);
  error.name = thrown.name;
  error.stack = thrown.stack;
  return thrown.system === undefined ? error : Object.assign(error, { code: thrown.system });
}

/** Copies the bytes, because transferring a view would transfer its whole buffer. */
export function copyToOwnBuffer(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(bytes);
}

/**
 * If `value` is a view of only a part of its buffer, returns a copy of those bytes; otherwise returns `value`. Call it
 * before posting a value to another thread, because posting a view would clone its whole buffer.
 */
export function copyIfPartialBufferView(value: unknown): unknown {
  return isBytes(value) && value.length < value.buffer.byteLength ? copyToOwnBuffer(value) : value;
}
