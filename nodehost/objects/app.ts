/**
 * Defines the app that runs on object shards. Clients load this file too, so the state machines are loaded only when a
 * replica starts.
 */
import { errorText, OpError } from "../../shared/errors.js";
import { NUMBER, OptionTable, STRING } from "../../shared/input/option-table.js";
import { LIMITS } from "../../shared/limits.js";
import { checkWholeNumber } from "../../shared/objects/collection.js";
import type { ObjectDefinition } from "../../shared/objects/define.js";
import { HOLDS_OBJECTS_MARKER } from "../../shared/objects/port.js";
import { CREATE_DISK_STATE_MACHINE, checkStorageOption, type ObjectStorage } from "../../shared/types/storage.js";
import type { App, OnDiskStateMachineFactory } from "../rsm/state-machine.js";
import type * as MachineCode from "./machines.js";

const TAKE_CODE = Symbol("takeCode");

/** Storage and cache of an `objectApp`. */
export interface ObjectAppOptions {
  /**
   * Storage for shards that are started with `startApp`. Shards that the masters create use the storage of their
   * keyspace instead. Default "memory".
   */
  readonly storage?: ObjectStorage;
  /** Memory for recently read objects and rows, in bytes. All shards on disk share it. Default 64 MiB. */
  readonly cacheBytes?: number;
}

const OPTIONS = new OptionTable<ObjectAppOptions>({ storage: STRING, cacheBytes: NUMBER });

/** Returns the app of shards that hold objects of these types. Start it on a NodeHost like any other app. */
export function objectApp(name: string, definitions: readonly ObjectDefinition[], options: ObjectAppOptions = {}): App {
  OPTIONS.check("objectApp", options);
  return createObjectApp(name, definitionsByName(name, definitions), options);
}

/** Returns the definitions by type name. Throws DL_ERR_APP_INVALID if two of them have the same name. */
export function definitionsByName(
  app: string,
  definitions: readonly ObjectDefinition[],
): Map<string, ObjectDefinition> {
  const byName = new Map(definitions.map((definition) => [definition.name, definition]));
  if (byName.size === definitions.length) return byName;
  throw new OpError("DL_ERR_APP_INVALID", `app ${app} has two object types with the same name`);
}

/**
 * Creates the app for a map of object definitions. All replicas share that map, so after changing the map, the caller
 * must call `redefine` on the host's `HostObjectRuntime` (api/host-calls.ts).
 */
export function createObjectApp(
  name: string,
  definitions: ReadonlyMap<string, ObjectDefinition>,
  { storage, cacheBytes = LIMITS.objectCacheBytes }: ObjectAppOptions = {},
): App {
  const bytes = checkWholeNumber(cacheBytes, "cacheBytes");
  let load = loadMachineCode;
  let loading: Promise<MachineCode.StateMachineFactories> | undefined;
  const takeCode = (code: typeof MachineCode): void => {
    load = async () => code;
  };
  const machines = (): Promise<MachineCode.StateMachineFactories> => {
    loading ??= load().then(({ createStateMachineFactories }) => createStateMachineFactories(definitions, bytes));
    return loading;
  };
  const onDisk: OnDiskStateMachineFactory = async (_, replicaId, { dataDir }) =>
    await (await machines()).onDisk(replicaId, dataDir);
  const app: App =
    checkStorageOption(storage) === "disk"
      ? { name, kind: "onDisk", create: onDisk }
      : { name, kind: "concurrent", create: async (_, replicaId) => (await machines()).inMemory(replicaId) };
  const createOnDisk = Object.assign(onDisk, { cacheBytes });
  return Object.assign(app, {
    [HOLDS_OBJECTS_MARKER]: true,
    [CREATE_DISK_STATE_MACHINE]: createOnDisk,
    [TAKE_CODE]: takeCode,
  });
}

/**
 * Injects the module `machines.ts`, which creates the state machines, into an object app. A host calls this before it
 * starts the app, because a bundled app could not import that module by itself.
 */
export function injectStateMachineModule(app: App | undefined, code: typeof MachineCode): void {
  Object(app)[TAKE_CODE]?.(code);
}

/** True if `objectApp` made the app. @internal */
export function isObjectApp(app: App): boolean {
  return HOLDS_OBJECTS_MARKER in app;
}

/**
 * Imports `machines.ts` at run time. Bundlers must not follow this import, because it leads to native code. Each
 * bundler needs its own hint comment.
 */
async function loadMachineCode(): Promise<typeof MachineCode> {
  try {
    return await import(
      /* webpackIgnore: true */ /* turbopackIgnore: true */ /* @vite-ignore */ [".", "machines.js"].join("/")
    );
  } catch (error) {
    const what = `objectApp cannot load its state machine: in a bundler, mark drumline as external (${errorText(error)})`;
    throw new OpError("DL_ERR_APP_INVALID", what);
  }
}
