/**
 * `import { defineObject } from "drumline/objects"`: replicated objects. Clients also import this module, so nothing
 * here may load the parts of a host.
 */

export type {
  ConnectKeyspacesOptions,
  ConnectOptions,
  FeedClient,
  Keyspaces,
  ObjectClient,
} from "../shared/client/objects/index.js";
export type { ClientFollowOptions, HandleOptions, ObjectOptions } from "../shared/client/objects/object-options.js";
export type { ImportCounts, ImportOptions } from "../shared/client/objects/transfer.js";
export type { Attachment, WebServer } from "../shared/client/web/gateway/attach.js";
export type { PageStats } from "../shared/client/web/gateway/monitor.js";
export type { AttachOptions, Login, PageLimits } from "../shared/client/web/gateway/options.js";
export type { ErrorHandler, ErrorSource } from "../shared/env/error-tracker.js";
export type {
  ChangeBatch,
  ChangedObject,
  ChangedRows,
  ChangeLogStatus,
  ChangesOptions,
  ObjectChange,
  RemovedObject,
} from "../shared/objects/changes.js";
export {
  type Collection,
  type CollectionDefinition,
  collection,
  type ListOptions,
  type Migration,
  type ReadonlyCollection,
  type Row,
} from "../shared/objects/collection.js";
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
} from "../shared/objects/define.js";
export type { Asked, AuthorizeContext, EffectContext, EffectError, Reply } from "../shared/objects/definition.js";
export type { FindOptions, Hit } from "../shared/objects/find.js";
export type { CursorRow, FollowOptions } from "../shared/objects/follow.js";
export { valueFromJson, valueToJson } from "../shared/objects/json.js";
export type {
  AmendedCounts,
  Delay,
  FailingTask,
  FailureDetails,
  FailureReport,
  IndexStatus,
  ObjectFailure,
  ObjectInspection,
  ObjectRecord,
  ObjectShardStatus,
  ObjectTimer,
  OpenEffect,
  TaskSelection,
} from "../shared/objects/operations.js";
export type { IndexInput, IndexValue, RowKey } from "../shared/objects/order.js";
/** @internal */
export type {
  CallId,
  ObjectAnswer,
  ObjectCall,
  ObjectCalls,
  ObjectListing,
  ObjectWatchOptions,
} from "../shared/objects/port.js";
export { GiveUp, RetryAfter } from "../shared/objects/retry.js";
export type { ArgumentSchema } from "../shared/objects/schemas.js";
export { copyValue, decodeValue, encodeValue } from "../shared/objects/value.js";
export type { ObjectStorage } from "../shared/types/storage.js";
export { isObjectApp, type ObjectAppOptions, objectApp } from "./objects/app.js";
export type { ObjectCallsOptions } from "./objects/host-objects.js";
export type { ServeObjectsOptions } from "./objects/http/gateway.js";
export type { ObjectPeers } from "./objects/ports/replica-port.js";
export { connect, connectKeyspaces, objectCalls, serveObjects } from "./objects-on-demand.js";
