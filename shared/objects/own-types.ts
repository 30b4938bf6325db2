/**
 * The types with which a definition checks references to its own commands and effects, without any annotation.
 *
 * TypeScript fixes a type parameter of `defineObject` as soon as the type of a function's parameter mentions it. The
 * context of the first command would therefore fix the commands and effects before they are inferred. But the
 * constraint of a type parameter is evaluated lazily. So each command here is a generic function, whose `start`,
 * `cancel`, `schedule` and `ask` are type parameters. Their constraints are evaluated when the body is checked, after
 * the inference.
 *
 * A `return` expression is checked during the inference. If it calls one of those four functions, `Own` becomes
 * `unknown`, and only names are checked. The same happens to `ForDone` if a `done` destructures or returns its result,
 * which then needs an annotation. That is why `defineObject` infers the same parts several times: the types that
 * callers see are never degraded.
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
 * Lets TypeScript infer from `Sites` without taking them as the context of the functions there, which TypeScript 5.5
 * could not combine with `OwnParts`. `Parts` stays `never` only if the caller gives type arguments.
 */
export type InferredFrom<Parts extends PropertyKey, Sites> = [Parts] extends [never] ? Sites : unknown;

/** Replaces a rejected promise type, so that the compiler's error message ends with the reason. */
export type NotAsync = "a command or query must not be async: do asynchronous work in an effect";

/** Commands run synchronously, so one that returns a promise does not compile. */
type Answering<M> = M extends (...args: never[]) => never
  ? unknown
  : M extends (...args: never[]) => PromiseLike<unknown>
    ? NotAsync
    : unknown;

type At<Parts, Name> = Name extends keyof Parts ? Parts[Name] : unknown;
/** An annotation of the whole definition may leave `Args` open. */
type WithSchemas<Args> = string extends keyof Args ? never : keyof Args;
type Declared<M> = M extends (context: never, ...args: infer Args) => unknown ? Args : unknown[];
type RunOf<Effects, Name> = At<At<Effects, Name>, "run">;
type Given<Run> = Run extends (context: never, ...args: infer Args) => unknown ? Args : never[];
type ResultOf<Run> = Run extends (...args: never) => infer Result ? Awaited<Result> : never;

/** The arguments that the schemas of an effect describe, if it has any. */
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

/** The names of the commands that can take this reply. */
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
 * A context that is assignable to `CommandContext`, so that passing it to a helper evaluates none of the type
 * parameters. Its own `start`, `cancel`, `schedule` and `ask` accept no call.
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
 * Hides `OwnParts` while TypeScript infers from the functions that it has already visited, because that would make
 * their type parameters circular. In that phase TypeScript substitutes the constraint of `Flag`, which is `number`.
 * Otherwise it uses the default, which is 1.
 */
export type NotInferred<Flag extends number> = ({ readonly 1: unknown } & Readonly<Record<number, Hidden>>)[Flag];
type Hidden = Readonly<Record<"commands" | "effects" | "alarm", never>>;

/** While `OwnParts` is hidden, this makes TypeScript read the `args` of an effect as a tuple. Otherwise it is `never`. */
export type SchemaTuples<Flag extends number> = ({ readonly 1: never } & Readonly<Record<number, WithTuples>>)[Flag];
type WithTuples = { readonly effects: Readonly<Record<string, { readonly args: readonly [] }>> };

/**
 * `Known` bundles everything that is fixed before the first command. Fixing one of its parts later would fix `Own` too.
 */
type OwnContext<Known extends unknown[], S, T, A, C> = HelperContext<Known[0], Known[1]> & {
  /** Begins one of the definition's `effects` once this command is committed. */
  readonly start: S;
  /** Aborts the unfinished effects of this name. Their `failed` gets the code "canceled". */
  readonly cancel: C;
  /** Runs a command of this object at a time in milliseconds since 1970, once. Replaces the timer of this name. */
  readonly schedule: T;
  /** Like `send`, and the answer comes back once, to this object's command `reply(context, answer, { key, args })`. */
  readonly ask: A;
};

interface WithId {
  /** The id of the effect, as `run` had it. */
  readonly id: string;
}

interface WithFrom {
  /** The version of the type that started the effect. */
  readonly from: number;
}

/** The `run` of a finished definition, which a test may call with a context that it has made by hand. */
export type Runnable<Run> = Run extends (context: infer Context, ...args: infer Args) => infer Result
  ? [Context] extends [WithFrom]
    ? (context: EffectContext, ...args: Args) => Result
    : Run
  : Run;

/** The functions of a definition that get the context of a command. */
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
  /** Runs like a command when the time of `wakeAt` has come. */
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
