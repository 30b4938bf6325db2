/**
 * A module of objects may export an `onError` handler, which receives the same errors as the `onError` option of
 * `open()`.
 */
import type { App } from "../../../nodehost/index.js";
import { type ErrorHandler, isObjectDefinition } from "../../../nodehost/objects.js";

const TRACKER = Symbol("tracker");

interface Tracker {
  readonly onError: ErrorHandler;
  /**
   * The object types whose errors `onError` gets. Undefined if the module exports a ready-made app instead of object
   * definitions. The types are then unknown, so `onError` gets the errors of all types.
   */
  readonly types: ReadonlySet<string> | undefined;
}

/** Attaches the module's exported `onError` handler to its app, if the module has one. */
export function withModuleErrorHandler(app: App, exported: object): App {
  const onError: unknown = Reflect.get(exported, "onError");
  if (typeof onError !== "function") return app;
  const names = Object.values(exported).flatMap((value) => (isObjectDefinition(value) ? value.name : []));
  const tracker: Tracker = { onError: onError as ErrorHandler, types: names.length > 0 ? new Set(names) : undefined };
  return Object.assign({ [TRACKER]: tracker }, app);
}

/**
 * Combines the `onError` handlers of all apps. Each handler gets the errors of its module's object types, and every
 * handler gets the errors that name no type.
 */
export function combineErrorHandlers(apps: readonly App[]): ErrorHandler | undefined {
  const trackers = apps.flatMap((app): Tracker[] => Reflect.get(app, TRACKER) ?? []);
  if (trackers.length === 0) return undefined;
  return (error, source) => {
    const { type } = source;
    const owners = trackers.filter(({ types }) => type === undefined || (types?.has(type) ?? true));
    const handlers = new Set(owners.map(({ onError }) => onError));
    return Promise.all(Array.from(handlers, async (onError) => await onError(error, source)));
  };
}
