/**
 * Modules of replicated objects: a file whose exports include definitions made by `defineObject`. The app of its shards
 * has the name that the module exports as `app`, or else that of the file.
 */
import { parse } from "node:path";
import { type App, type OnDiskStateMachineFactory, OpError } from "../../../nodehost/index.js";
import { isObjectDefinition, objectApp } from "../../../nodehost/objects.js";
import { HOLDS_OBJECTS } from "../../../shared/objects/port.js";
import { CREATE_ON_DISK } from "../../../shared/types/storage.js";

const NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;

/** Undefined if the module exports no objects. Throws DL_ERR_APP_INVALID. */
export function objectAppOf(namespace: object, path: string, named?: string): App | undefined {
  const definitions = Object.values(namespace).filter(isObjectDefinition);
  if (definitions.length === 0) return undefined;
  const name = named ?? parse(path).name;
  if (!NAME.test(name)) {
    const source =
      named === undefined ? "the app gets the name of the file" : `export "app" is ${JSON.stringify(named)}`;
    const what = `${path}: ${source}, expected 1 to 64 letters, digits, ".", "_" or "-"`;
    throw new OpError("DL_ERR_APP_INVALID", what);
  }
  return objectApp(name, [...new Set(definitions)]);
}

/**
 * A module may export an app that `objectApp` of another copy of the package has made. The host can run only its own
 * state machine of objects, so it makes one with the same definitions. `exported` is the app as the module has it.
 */
export function withOwnObjects(app: App, exported: unknown): App {
  const marks = HOLDS_OBJECTS in Object(exported) && { [HOLDS_OBJECTS]: true };
  if (app.kind !== "concurrent") return { ...app, ...marks };
  let own: App | undefined;
  const ownFor = (machine: object): App | undefined => {
    if (!(HOLDS_OBJECTS in machine && "definitions" in machine)) return undefined;
    const { cacheBytes } = Object(Object(exported)[CREATE_ON_DISK]);
    own ??= objectApp(app.name, [...Object(machine.definitions).values()], { cacheBytes });
    return own;
  };
  const create: typeof app.create = async (shardId, replicaId) => {
    const machine = await app.create(shardId, replicaId);
    const objects = ownFor(machine);
    return objects?.kind === "concurrent" ? await objects.create(shardId, replicaId) : machine;
  };
  const onDisk: OnDiskStateMachineFactory = async (shardId, replicaId, place) =>
    await Object(ownFor(await app.create(shardId, replicaId)))[CREATE_ON_DISK](shardId, replicaId, place);
  return { ...app, create, ...marks, ...(marks && { [CREATE_ON_DISK]: onDisk }) };
}
