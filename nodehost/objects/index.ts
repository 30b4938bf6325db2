/**
 * `import { defineObject } from "drumline/objects"`: replicated objects. Clients import this, too, so nothing here may
 * load the parts of a host.
 */

export { type ConnectOptions, connect, type ObjectClient } from "./client/index.js";
export type { ImportCounts, ImportOptions } from "./client/transfer.js";
export {
  type CommandContext,
  defineObject,
  isObjectDefinition,
  isRefusal,
  type ObjectDefinition,
  type ObjectHandle,
  type ObjectWatch,
  type QueryContext,
  Refusal,
} from "./define.js";
export { isObjectApp, type ObjectAppOptions, type ObjectCallsOptions, objectApp, objectCalls } from "./host.js";
export { type ServeObjectsOptions, serveObjects } from "./http/gateway.js";
export { valueFromJson, valueToJson } from "./json.js";
export type {
  AmendedCounts,
  Delay,
  FailingTask,
  ObjectRecord,
  ObjectShardStatus,
  TaskSelection,
} from "./operations.js";
/** @internal */
export { operationCall } from "./operations.js";
export type { CallId, ObjectAnswer, ObjectCall, ObjectCalls, ObjectListing, ObjectWatchOptions } from "./port.js";
export type { ObjectPeers } from "./replica-port.js";
export type { ArgumentSchema } from "./schemas.js";
export { copyValue, decodeValue, encodeValue } from "./value.js";
