/**
 * Types that let the compiler check a definition's references to its own commands and effects, without any annotation.
 *
 * The problem: TypeScript fixes (stops inferring) a type parameter of `defineObject` as soon as that type parameter
 * appears in the type of a function's parameter. The context of the first command would therefore fix the commands and
 * effects before they are inferred.
 *
 * The solution: the constraint of a type parameter is evaluated lazily. So each command here is a generic function, and
 * the types of `start`, `cancel`, `schedule` and `ask` in its context are type parameters. Their constraints are
 * evaluated when the body is checked, after the inference.
 *
 * The solution has two gaps, in which a type parameter of `defineObject` becomes `unknown`:
 * - A `return` expression is checked during the inference. If it calls one of those four functions, `Own` becomes
 *   `unknown`. Then only names are checked, not arguments.
 * - If an effect's `done` destructures or returns its `result` parameter, `ForDone` becomes `unknown`. Then `result`
 *   needs a type annotation.
 *
 * To contain these gaps, `defineObject` infers the same parts of a definition into several type parameters. The types
 * that callers see do not come from `Own` or `ForDone`, so they are never degraded.
 */
import type {
  AnswerOf,
  Asked,
  CallArguments,
  CommandContext,
  EffectContext,
  EffectError,
  EffectOptions,
  ObjectDefinition,
  Reply,
} from "./definition.js";
import type { ArgumentSchema, ArgumentsOf, WithOptional } from "./schemas.js";

/**
 * Lets TypeScript infer the type parameters that occur in `Sites`, without making `Sites` the contextual type of the
 * definition's functions. TypeScript 5.5 could not combine that contextual type with `OwnParts`.
 *
 * TypeScript first infers from `Sites`, which also gives `Parts` a value other than `never`. This type then evaluates
 * to `unknown`, so `Sites` disappears. Only if the caller gives explicit type arguments does `Parts` stay `never`, and
 * then this type evaluates to `Sites`.
 */
export type InferredFrom<Parts extends PropertyKey, Sites> = [Parts] extends [never] ? Sites : unknown;

/**
 * If a method returns a promise, this string becomes its required return type. No promise matches the string, so the
 * compiler's error message ends with this explanation.
 */
export type NotAsync = "a command or query must not be async: do asynchronous work in an effect";

/**
 * The required return type of command `M`. It makes returning a promise a compile error, as commands are synchronous.
 */
type Answering<M> = M extends (...args: never[]) => never
  ? unknown
  : M extends (...args: never[]) => PromiseLike<unknown>
    ? NotAsync
    : unknown;

type At<Parts, Name> = Name extends keyof Parts ? Parts[Name] : unknown;
/**
 * The names of the methods that have schemas in `Args`. It is `never` if `Args` has arbitrary string keys, which can
 * happen when the whole definition has a type annotation.
 */
type WithSchemas<Args> = string extends keyof Args ? never : keyof Args;
type Declared<M> = M extends (context: never, ...args: infer Args) => unknown ? Args : unknown[];
type RunOf<Effects, Name> = At<At<Effects, Name>, "run">;
type Given<Run> = Run extends (context: never, ...args: infer Args) => unknown ? Args : never[];
type ResultOf<Run> = Run extends (...args: never) => infer Result ? Awaited<Result> : never;

/** The argument types that an effect's schemas describe, or `Otherwise` if the effect has no schemas. */
type Described<Schemas, Side extends "input" | "output", Otherwise extends unknown[]> = [Schemas] extends [
  readonly ArgumentSchema[],
]
  ? ArgumentsOf<Schemas, Side>
  : Otherwise;

type Start<Names, Effects, EffectArgs> = <Name extends Names>(
  effect: Name,
  ...args: At<EffectArgs, Name> extends readonly ArgumentSchema[]
    ? WithOptional<ArgumentsOf<At<EffectArgs, Name>, "input">>
    : Declared<RunOf<Effects, Name>>
) => void;

type Cancel<Names> = (effect: Names) => void;

type Schedule<Names, Commands, Args> = <Name extends Names>(
  name: string,
  timeMs: number,
  command: Name,
  ...args: Name extends WithSchemas<Args>
    ? WithOptional<ArgumentsOf<At<Args, Name>, "input">>
    : Declared<At<Commands, Name>>
) => void;

/**
 * The names of the commands that can receive the reply to an `ask`. Their parameters must accept the request's answer
 * type `Value` and its arguments `Args`.
 */
type Replying<Names, Commands, Value, Args extends readonly unknown[]> = Names extends unknown
  ? unknown extends At<Commands, Names>
    ? Names
    : At<Commands, Names> extends (context: never, reply: Reply<Value>, asked: Asked<Args>) => unknown
      ? Names
      : never
  : never;

// biome-ignore lint/complexity/useMaxParams: the arguments of `send`, and one before them
type Ask<Names, Commands> = <Target extends ObjectDefinition, Name extends keyof Target["commands"] & string>(
  reply: NoInfer<
    Replying<Names, Commands, AnswerOf<Target["commands"][Name]>, CallArguments<Target, Name, Target["commands"][Name]>>
  >,
  target: Target,
  key: string,
  command: Name,
  ...args: CallArguments<Target, Name, Target["commands"][Name]>
) => void;

/**
 * The part of a command's context that makes it assignable to `CommandContext`, so that a command can pass its context
 * to a helper function. Without this part, that assignment would make TypeScript evaluate the type parameters, which
 * would fix them (end their inference) too early.
 *
 * The `start`, `cancel`, `schedule` and `ask` declared here are placeholders that take `never`, so they cannot be
 * called. `OwnContext` adds the usable signatures.
 */
interface HelperContext<State, Collections> extends CommandContext<State, Collections> {
  readonly from: number;
  start(effect: never): void;
  cancel(effect: never): void;
  schedule(name: never): void;
  ask<Target extends ObjectDefinition, Name extends keyof Target["commands"] & string>(
    reply: never,
    target: Target,
    key: string,
    command: Name,
    ...args: CallArguments<Target, Name, Target["commands"][Name]>
  ): void;
}

/**
 * Hides `OwnParts` during one phase of type inference: while TypeScript infers from the functions that it has already
 * visited. Inferring from `OwnParts` in that phase would make the type parameters of those functions circular. The type
 * parameter `Flag` detects the phase. During that phase, TypeScript replaces `Flag` with its constraint, `number`,
 * which selects `Hidden`. At other times `Flag` has its default, 1, which selects `unknown`.
 */
export type NotInferred<Flag extends number> = ({ readonly 1: unknown } & Readonly<Record<number, Hidden>>)[Flag];
type Hidden = Readonly<Record<"commands" | "effects" | "alarm", never>>;

/**
 * Makes TypeScript infer the `args` of an effect as a tuple instead of an array. It uses `Flag` to detect the same
 * phase of type inference as `NotInferred`. During that phase this type is `WithTuples`. At other times it is `never`,
 * and so adds nothing to the union in which `defineObject` uses it.
 */
export type SchemaTuples<Flag extends number> = ({ readonly 1: never } & Readonly<Record<number, WithTuples>>)[Flag];
type WithTuples = { readonly effects: Readonly<Record<string, { readonly args: readonly [] }>> };

/**
 * The context of a command, with `start`, `schedule`, `ask` and `cancel` typed for its definition.
 *
 * `Known` is a tuple of the types that TypeScript must fix (stop inferring) before it checks the first command, such as
 * the state and the collections. If TypeScript fixed one of these types later, it would also fix the type parameter
 * `Own` of `defineObject`, which must stay open until all commands are inferred.
 */
type OwnContext<Known extends unknown[], S, T, A, C> = HelperContext<Known[0], Known[1]> & {
  /** Begins one of the definition's `effects` once this command is committed. */
  readonly start: S;
  /** Aborts the unfinished effects of this name. Their `failed` handler gets the code "canceled". */
  readonly cancel: C;
  /** Runs a command of this object at a time in milliseconds since 1970, once. Replaces the timer of this name. */
  readonly schedule: T;
  /**
   * Like `send`, but the answer comes back, once. It goes to the command of this object that `reply` names, which is
   * called with `(context, answer, { key, args })`.
   */
  readonly ask: A;
};

interface WithId {
  /** The id of the effect, the same as in the context of its `run`. */
  readonly id: string;
}

interface WithFrom {
  /** The version that the object type had when the effect was started. */
  readonly from: number;
}

/**
 * The type of an effect's `run` in the result of `defineObject`. It accepts a plain `EffectContext`, so that a test can
 * call it with a context built by hand.
 */
export type Runnable<Run> = Run extends (context: infer Context, ...args: infer Args) => infer Result
  ? [Context] extends [WithFrom]
    ? (context: EffectContext, ...args: Args) => Result
    : Run
  : Run;

/**
 * The functions of a definition that get a command context: `commands`, `alarm`, and `done` and `failed` of effects.
 */
export interface OwnParts<
  State,
  Collections,
  Args,
  Commands,
  CommandName extends PropertyKey,
  EffectName extends PropertyKey,
  EffectArgs,
  Own,
  ForDone,
> {
  readonly commands: {
    readonly [Name in CommandName]: <
      S extends Start<EffectName, At<Own, "effects">, EffectArgs>,
      T extends Schedule<CommandName, At<Own, "commands">, Args>,
      A extends Ask<CommandName, At<Own, "commands">>,
      C extends Cancel<EffectName>,
    >(
      context: OwnContext<[State, Collections, Args], S, T, A, C>,
      ...args: Name extends WithSchemas<Args> ? ArgumentsOf<At<Args, Name>, "output"> : never[]
    ) => Answering<At<Commands, Name>>;
  };
  /** Runs like a command when the time that was set with `wakeAt` is reached. */
  alarm?<
    S extends Start<EffectName, At<Own, "effects">, EffectArgs>,
    T extends Schedule<CommandName, At<Own, "commands">, Args>,
    A extends Ask<CommandName, At<Own, "commands">>,
    C extends Cancel<EffectName>,
  >(context: OwnContext<[State, Collections, Args], S, T, A, C>): void;
  /** Asynchronous work outside the object, such as a payment, by the names that `start` takes. */
  readonly effects?: {
    readonly [Name in EffectName]: EffectOptions & {
      /** Does the work, at least once. A `Refusal` fails the effect immediately; other errors are retried. */
      readonly run: (
        context: EffectContext & WithFrom,
        ...args: Described<At<EffectArgs, Name>, "output", never[]>
      ) => unknown;
      /** Runs like a command, once, with the result of `run` and the arguments of `start`. */
      done?<
        S extends Start<EffectName, At<Own, "effects">, EffectArgs>,
        T extends Schedule<CommandName, At<Own, "commands">, Args>,
        A extends Ask<CommandName, At<Own, "commands">>,
        C extends Cancel<EffectName>,
        Result extends ResultOf<RunOf<ForDone, Name>>,
        A1 extends Described<At<EffectArgs, Name>, "output", Given<RunOf<ForDone, Name>>>[0],
        A2 extends Described<At<EffectArgs, Name>, "output", Given<RunOf<ForDone, Name>>>[1],
        A3 extends Described<At<EffectArgs, Name>, "output", Given<RunOf<ForDone, Name>>>[2],
        A4 extends Described<At<EffectArgs, Name>, "output", Given<RunOf<ForDone, Name>>>[3],
      >(
        context: OwnContext<[State, Collections, Args], S, T, A, C> & WithId,
        result: Result,
        ...args: [A1, A2, A3, A4, ...never[]]
      ): unknown;
      /** Runs instead of `done` if the effect was refused or given up. */
      failed?<
        S extends Start<EffectName, At<Own, "effects">, EffectArgs>,
        T extends Schedule<CommandName, At<Own, "commands">, Args>,
        A extends Ask<CommandName, At<Own, "commands">>,
        C extends Cancel<EffectName>,
        A1 extends Described<At<EffectArgs, Name>, "output", Given<RunOf<ForDone, Name>>>[0],
        A2 extends Described<At<EffectArgs, Name>, "output", Given<RunOf<ForDone, Name>>>[1],
        A3 extends Described<At<EffectArgs, Name>, "output", Given<RunOf<ForDone, Name>>>[2],
        A4 extends Described<At<EffectArgs, Name>, "output", Given<RunOf<ForDone, Name>>>[3],
      >(
        context: OwnContext<[State, Collections, Args], S, T, A, C> & WithId,
        error: EffectError,
        ...args: [A1, A2, A3, A4, ...never[]]
      ): unknown;
    };
  };
}
