/**
 * Checks the app that an imported module exports, so that a host reports an invalid module when it starts, not when the
 * first shard of the app is created.
 */
import { errorText, isOpError, OpError } from "../../shared/errors.js";
import { closestSpelling } from "../../shared/input/nearest.js";
import { isObject } from "../../shared/kinds.js";
import { type App, missingStateMachineMethods } from "../rsm/index.js";

const NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;
const CALLBACKS = ["whileLeader", "onHostStart"];
/** Matches names such as `whileLeading`, `onLeader` and `onStart`, which can only be meant as one of the callbacks. */
const MEANT_AS_CALLBACK = /^(whileLead|on(Lead|HostStart|Start))/i;

/**
 * Returns the app that the module exports as `app`. For an invalid app, throws DL_ERR_APP_INVALID with a message that
 * names what is missing. The state machines of the returned app are checked when they are created.
 */
export function appFromModule(namespace: unknown, file: string): App {
  const app = fieldOf(namespace, "app");
  if (!isObject(app)) throw invalidApp(file, `export "app" is ${kindOf(app)}, expected an object`);
  const name = fieldOf(app, "name");
  if (typeof name !== "string" || !NAME.test(name)) {
    throw invalidApp(file, `app.name is ${kindOf(name)}, expected 1 to 64 letters, digits, ".", "_" or "-"`);
  }
  const kind = fieldOf(app, "kind");
  if (kind !== "memory" && kind !== "concurrent" && kind !== "onDisk") {
    throw invalidApp(file, `app.kind is ${kindOf(kind)}, expected "memory", "concurrent" or "onDisk"`);
  }
  if (typeof fieldOf(app, "create") !== "function") {
    throw invalidApp(file, `app.create is ${kindOf(fieldOf(app, "create"))}, expected a function (shardId, replicaId)`);
  }
  if (!isApp(app)) throw invalidApp(file, "app has not the required form");
  return { ...checkedApp(app, file), ...callbacksOf(app, file) };
}

/**
 * Returns the app's optional callbacks, bound to the app. Refuses a misspelled callback. Any other name of that form only
 * causes a warning, because the app may use it itself.
 */
function callbacksOf(app: App, file: string): object {
  for (const name of Object.keys(app)) {
    if (CALLBACKS.includes(name) || typeof fieldOf(app, name) !== "function") continue;
    const text = `app.${name} is never called by the host, which knows ${CALLBACKS.join(" and ")}`;
    if (MEANT_AS_CALLBACK.test(name) || closestSpelling(name, CALLBACKS) !== undefined) {
      throw invalidApp(file, `${text}: rename it`);
    }
    if (/^(on|while)[A-Z]/.test(name)) process.emitWarning(`${file}: ${text}`, "DrumlineWarning");
  }
  const callbacks = CALLBACKS.flatMap((name) => {
    const callback = fieldOf(app, name);
    if (callback === undefined) return [];
    if (typeof callback !== "function")
      throw invalidApp(file, `app.${name} is ${kindOf(callback)}, expected a function`);
    return [[name, callback.bind(app)]];
  });
  return Object.fromEntries(callbacks);
}

function checkedApp(app: App, file: string): App {
  const checked = async <M>(make: () => M | Promise<M>): Promise<M> => {
    let machine: M;
    try {
      machine = await make();
    } catch (error) {
      throw isOpError(error) ? error : invalidApp(file, `app.create threw: ${errorText(error)}`, error);
    }
    const missing = missingStateMachineMethods(app.kind, machine);
    if (missing.length > 0)
      throw invalidApp(
        file,
        `a machine of app "${app.name}" has no ${missing.join(", ")}, which its kind "${app.kind}" needs`,
      );
    return machine;
  };
  const { name } = app;
  switch (app.kind) {
    case "memory":
      return { name, kind: app.kind, create: (shard, replica) => checked(() => app.create(shard, replica)) };
    case "concurrent":
      return { name, kind: app.kind, create: (shard, replica) => checked(() => app.create(shard, replica)) };
    case "onDisk":
      return { name, kind: app.kind, create: (shard, replica, at) => checked(() => app.create(shard, replica, at)) };
  }
}

/** Only narrows the type. `appFromModule` has checked all fields before. */
function isApp(value: object): value is App {
  return "name" in value && "kind" in value && "create" in value;
}

function fieldOf(value: unknown, name: string): unknown {
  if ((typeof value !== "object" && typeof value !== "function") || value === null) return undefined;
  return name in value ? Reflect.get(value, name) : undefined;
}

function kindOf(value: unknown): string {
  if (value === undefined) return "missing";
  return typeof value === "string" ? JSON.stringify(value.slice(0, 80)) : value === null ? "null" : `a ${typeof value}`;
}

function invalidApp(file: string, what: string, cause?: unknown): OpError {
  return new OpError("DL_ERR_APP_INVALID", `${file}: ${what}`, cause === undefined ? undefined : { cause });
}
