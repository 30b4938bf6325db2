/** Loads the apps of a NodeHost process: built-in ones by name, others by the path of their module. */

import { existsSync, readFileSync } from "node:fs";
import { dirname, parse, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { appFromModule, builtinApps } from "../../../nodehost/apps/index.js";
import type { App, OnDiskStateMachineFactory } from "../../../nodehost/index.js";
import { isObjectApp, isObjectDefinition, objectApp } from "../../../nodehost/objects.js";
import { errorText, OpError } from "../../../shared/errors.js";
import { isObject } from "../../../shared/kinds.js";
import { HOLDS_OBJECTS_MARKER } from "../../../shared/objects/port.js";
import { CREATE_DISK_STATE_MACHINE } from "../../../shared/types/storage.js";
import { MAIN_APP_PREFIX, MAIN_KEYSPACE_AND_APP } from "../../server/names.js";
import { withModuleErrorHandler } from "./module-errors.js";
import { findFileUpwards, isTypeScript } from "./project-files.js";
import { isDrumlineStackFrame } from "./stray-errors.js";

const APP_NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;

const NEEDS_COMPILER = ["ERR_UNKNOWN_FILE_EXTENSION", "ERR_UNSUPPORTED_TYPESCRIPT_SYNTAX"];
/** Loads each app by its built-in name or its module path. Rejects with DL_ERR_APP_UNKNOWN or DL_ERR_APP_INVALID. */
export async function loadApps(wanted: readonly string[]): Promise<App[]> {
  const builtin = new Map(builtinApps().map((app) => [app.name, app]));
  const apps = new Map<string, App>();
  // Remove duplicates, because a module may be both listed in the configuration file and given as a flag.
  for (const word of new Map(wanted.map((word) => [builtin.has(word) ? word : resolve(word), word])).values()) {
    const isMain = word.startsWith(MAIN_APP_PREFIX) && !existsSync(word);
    const app = isMain
      ? await mainApp(word.slice(MAIN_APP_PREFIX.length))
      : (builtin.get(word) ?? (await appOfFile(word, [...builtin.keys()])));
    if (apps.has(app.name)) throw new OpError("DL_ERR_APP_INVALID", `${word}: app "${app.name}" is already registered`);
    apps.set(app.name, app);
  }
  return [...apps.values()];
}

async function mainApp(path: string): Promise<App> {
  if (!existsSync(path)) throw new OpError("DL_ERR_APP_UNKNOWN", `module ${path} not found`);
  const app = await appOfFile(path, [], MAIN_KEYSPACE_AND_APP);
  if (isObjectApp(app)) return { ...app, name: MAIN_KEYSPACE_AND_APP };
  throw new OpError("DL_ERR_APP_INVALID", `${path} exports no objects: give a state machine with --app-module`);
}

/** Loads the app of one module. If the module exports objects, `name` overrides the name of their app. */
async function appOfFile(word: string, builtin: readonly string[], name?: string): Promise<App> {
  const path = resolve(word);
  if (!existsSync(path)) {
    throw new OpError("DL_ERR_APP_UNKNOWN", `${word} is neither a file nor one of ${builtin.join(", ")}`);
  }
  let namespace: object;
  try {
    namespace = await importModule(path);
  } catch (error) {
    const why = `${whyNotLoaded(error)}${commonJsAdvice(path, error)}`;
    throw new OpError("DL_ERR_APP_INVALID", `${word} cannot be loaded: ${why}`, { cause: error });
  }
  const exported = exportsOf(namespace);
  // A module names its app by exporting a string as `app`. A member `app` of the default export counts only if the
  // named exports include neither `app` nor an object definition. If they include one of these, the default export may
  // be using `app` for something else.
  const naming = "app" in namespace || Object.values(namespace).some(isObjectDefinition) ? namespace : exported;
  const named = "app" in naming && typeof naming.app === "string" ? naming.app : undefined;
  const objects = "app" in namespace && named === undefined ? undefined : objectAppOf(exported, path, name ?? named);
  const app = objects ?? withOwnObjects(appFromModule(exported, word), Reflect.get(exported, "app"));
  return isObjectApp(app) ? withModuleErrorHandler(app, exported) : app;
}

/**
 * Returns the named exports together with the members of the default export. That covers `export default { Account }`,
 * and any `module.exports` whose names Node cannot detect. If a named export and a member of the default export define
 * object types of the same name, the named export wins.
 */
function exportsOf(namespace: object): object {
  const inner = "default" in namespace ? namespace.default : undefined;
  if (!isObject(inner) || isObjectDefinition(inner)) return namespace;
  const types = new Set(Object.values(namespace).flatMap((value) => (isObjectDefinition(value) ? value.name : [])));
  const members = Object.entries(inner).filter(([, value]) => !(isObjectDefinition(value) && types.has(value.name)));
  return { ...Object.fromEntries(members), ...namespace };
}

/**
 * Imports a module, and bundles it first if it is TypeScript. A JavaScript module is bundled only if it imports
 * TypeScript that this version of Node cannot run. Otherwise Node loads the JavaScript directly.
 */
async function importModule(path: string): Promise<object> {
  if (!isTypeScript(path)) {
    try {
      return await import(pathToFileURL(path).href);
    } catch (error) {
      if (!NEEDS_COMPILER.includes(Object(error).code)) throw error;
    }
  }
  const { importTypeScript } = await import("./typescript.js");
  return await importTypeScript(path);
}

/** Returns the error's message, and the location in the application's code that threw the error. */
function whyNotLoaded(error: unknown): string {
  const lines = String(Object(error).stack).split("\n");
  const frames = lines.filter((line) => !isDrumlineStackFrame(line) && !line.includes("/node_modules/"));
  const [, place] = /^\s+at (?:.*? \()?((?:file:\/\/)?\/.*:\d+:\d+)\)?$/m.exec(frames.join("\n")) ?? [];
  return place === undefined ? errorText(error) : `${errorText(error)} (${place})`;
}

/**
 * Returns a hint if a module has failed because it is treated as CommonJS. `npm init` writes "type": "commonjs", under
 * which `import` in a .js file is a syntax error.
 */
function commonJsAdvice(path: string, error: unknown): string {
  if (!(error instanceof SyntaxError) || !path.endsWith(".js")) return "";
  const manifest = findFileUpwards(dirname(path), "package.json");
  if (manifest === undefined || !/"type"\s*:\s*"commonjs"/.test(readFileSync(manifest, "utf8"))) return "";
  return `; ${manifest} makes the file CommonJS, so if it is an ES module, name it .mjs or run: npm pkg set type=module`;
}

/**
 * Returns the app for a module's exported `defineObject` definitions, or undefined if the module exports none. The app
 * has the name that the module exports as `app`, or else the name of the file. Throws DL_ERR_APP_INVALID.
 */
function objectAppOf(namespace: object, path: string, named?: string): App | undefined {
  const definitions = Object.values(namespace).filter(isObjectDefinition);
  if (definitions.length === 0) return undefined;
  const name = named ?? parse(path).name;
  if (!APP_NAME.test(name)) {
    const source =
      named === undefined ? "the app gets the name of the file" : `export "app" is ${JSON.stringify(named)}`;
    const what = `${path}: ${source}, expected 1 to 64 letters, digits, ".", "_" or "-"`;
    throw new OpError("DL_ERR_APP_INVALID", what);
  }
  return objectApp(name, [...new Set(definitions)]);
}

/**
 * Returns `app`, changed so that its objects run on the state machine from this copy of Drumline. `exported` is the app
 * as the module exports it.
 *
 * The module may have made its app with the `objectApp` function of another installed copy of Drumline. The host cannot
 * run the state machine from that other copy. So the returned app takes the object definitions out of that state
 * machine, and creates a new state machine for them.
 */
function withOwnObjects(app: App, exported: unknown): App {
  const marks = HOLDS_OBJECTS_MARKER in Object(exported) && { [HOLDS_OBJECTS_MARKER]: true };
  if (app.kind !== "concurrent") return { ...app, ...marks };
  let own: App | undefined;
  const ownFor = (machine: object): App | undefined => {
    if (!(HOLDS_OBJECTS_MARKER in machine && "definitions" in machine)) return undefined;
    const { cacheBytes } = Object(Object(exported)[CREATE_DISK_STATE_MACHINE]);
    own ??= objectApp(app.name, [...Object(machine.definitions).values()], { cacheBytes });
    return own;
  };
  const create: typeof app.create = async (shardId, replicaId) => {
    const machine = await app.create(shardId, replicaId);
    const objects = ownFor(machine);
    return objects?.kind === "concurrent" ? await objects.create(shardId, replicaId) : machine;
  };
  const onDisk: OnDiskStateMachineFactory = async (shardId, replicaId, place) =>
    await Object(ownFor(await app.create(shardId, replicaId)))[CREATE_DISK_STATE_MACHINE](shardId, replicaId, place);
  return { ...app, create, ...marks, ...(marks && { [CREATE_DISK_STATE_MACHINE]: onDisk }) };
}
