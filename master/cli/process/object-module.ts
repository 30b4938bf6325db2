/**
 * Modules of replicated objects: a file whose exports include definitions made by `defineObject`. The app of its shards
 * has the name that the module exports as `app`, or else that of the file.
 */
import { parse } from "node:path";
import { type App, OpError } from "../../../nodehost/index.js";
import { isObjectDefinition, objectApp } from "../../../nodehost/objects/index.js";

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
