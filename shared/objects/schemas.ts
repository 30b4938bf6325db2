/**
 * Checks the arguments of commands and queries. A schema is `Number`, `String`, `Boolean`, or a schema from a library
 * that implements Standard Schema, such as zod, valibot or arktype.
 */

import { types } from "node:util";
import { STABLE_ERROR_PHRASES } from "../codec/stored-phrases.js";
import { errorText } from "../errors.js";

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

type Validated<T> = { readonly value: T; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

interface StandardSchema<Input = unknown, Output = unknown> {
  readonly "~standard": {
    readonly validate: (value: unknown) => Validated<Output> | Promise<Validated<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** Describes one argument: `Number`, `String`, `Boolean`, or a Standard Schema. */
export type ArgumentSchema = NumberConstructor | StringConstructor | BooleanConstructor | StandardSchema;

type Side = "input" | "output";

type ValueOf<Schema, S extends Side> = Schema extends StandardSchema
  ? NonNullable<Schema["~standard"]["types"]>[S]
  : Schema extends (value: never) => infer Primitive
    ? Primitive
    : never;

/**
 * The argument types that a list of schemas describes: as callers give them (`input`), or as the method gets them
 * (`output`).
 */
export type ArgumentsOf<Schemas, S extends Side> = Extract<
  { -readonly [I in keyof Schemas]: ValueOf<Schemas[I], S> },
  unknown[]
>;

/** Makes arguments at the end optional if they accept `undefined`. */
export type WithOptional<Args extends unknown[]> = Args extends [...infer First, infer Last]
  ? undefined extends Last
    ? Args | WithOptional<First>
    : Args
  : Args;

/**
 * Thrown for arguments that do not match their schemas. The message may be shown to the caller. `cause` is an exception
 * thrown by a schema, and must not be shown to the caller.
 */
export class WrongArguments extends Error {}

/** Matches the source text of the constructors `Number`, `String` and `Boolean`, which is the same in every realm. */
const PRIMITIVE = /^function (Number|String|Boolean)\(\) \{ \[native code\] \}$/;

export function isArgumentSchema(value: unknown): value is ArgumentSchema {
  return "~standard" in Object(value) || (typeof value === "function" && PRIMITIVE.test(String(value)));
}

/**
 * True for a promise of any realm or library (any thenable). As a side effect, it suppresses the rejection of a native
 * promise, because an unhandled rejection would crash the process.
 */
export function detectThenableAndIgnoreRejection(value: unknown): value is PromiseLike<unknown> {
  if (typeof value !== "object" || value === null || typeof Reflect.get(value, "then") !== "function") return false;
  // Do not touch other thenables: a query builder, for example, would start its query.
  if (types.isPromise(value)) value.catch(() => {});
  return true;
}

/**
 * Validates the arguments, and returns them as converted by their schemas. `what` names the method in error messages.
 * Throws WrongArguments.
 */
export function checkArguments(args: readonly unknown[], schemas: readonly ArgumentSchema[], what: string): unknown[] {
  if (args.length > schemas.length) {
    throw new WrongArguments(`${STABLE_ERROR_PHRASES.argumentCount(what, args.length)} ${schemas.length}`);
  }
  return schemas.map((schema, i) => {
    const result = validate(args[i], schema);
    if ("thrown" in result) {
      throw new WrongArguments(
        `${STABLE_ERROR_PHRASES.argument(what, i + 1)}: ${STABLE_ERROR_PHRASES.schemaThrew} an exception`,
        {
          cause: result.thrown,
        },
      );
    }
    if (result.issues === undefined) return result.value;
    const [{ message, path = [] } = { message: "it does not fit its schema" }] = result.issues;
    const place = path.map((step) => `.${String(typeof step === "object" ? step.key : step)}`).join("");
    throw new WrongArguments(`${STABLE_ERROR_PHRASES.argument(what, i + 1)}${place}: ${message}`);
  });
}

function validate(value: unknown, schema: ArgumentSchema): Validated<unknown> | { readonly thrown: unknown } {
  if (!("~standard" in schema)) {
    const expected = typeof schema();
    if (typeof value === expected) return { value };
    return { issues: [{ message: `expected ${expected}, received ${value === null ? "null" : typeof value}` }] };
  }
  const result = schema["~standard"].validate(value);
  if (!detectThenableAndIgnoreRejection(result)) return result;
  // The result is a promise. That does not prove that the schema is asynchronous: after any exception, zod retries
  // asynchronously and so returns a promise too. Its synchronous `safeParse` shows whether the schema threw or is
  // really asynchronous.
  try {
    if ("safeParse" in schema && typeof schema.safeParse === "function") schema.safeParse(value);
  } catch (thrown) {
    if (!errorText(thrown).includes("during synchronous parse")) return { thrown };
  }
  return {
    issues: [{ message: `${STABLE_ERROR_PHRASES.schemaIsAsynchronous}, but commands and queries run at once` }],
  };
}
