/**
 * Decides when `authorize` is asked, and on which state.
 *
 * An `authorize` that does not use the state is called once, when the call arrives, before the call waits for a read or
 * in a queue. An `authorize` that uses the state is called in the same synchronous step that runs the command or makes
 * the answer, on the state of that step.
 *
 * Invariants: a refusal writes nothing to the log. A refusal that depends on the state is based on a linearizable read,
 * or on the state that a watch has reached.
 */
import { OpError } from "../../../shared/errors.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import type { AuthorizeContext } from "../../../shared/objects/definition.js";
import type { PlainObjectOrArray } from "../../../shared/objects/value.js";
import type { AppInvoker } from "../commands/app-invoker.js";
import { Draft } from "../drafts/draft.js";
import type { StoredObject } from "../state/formats/stored-object.js";

/** The first three arguments of `authorize`. */
export interface AuthorizeArgs {
  readonly caller?: string | undefined;
  readonly key: string;
  readonly name: string;
}

type Verdict = ReturnType<AppInvoker["authorize"]>;

const CHECK_UNCHANGED = Symbol("checkUnchanged");

/** The last argument of `authorize`. */
export interface LazyAuthorizeContext extends AuthorizeContext<PlainObjectOrArray> {
  /** Throws if `authorize` has changed the state. Discards the draft, because several calls may share one context. */
  [CHECK_UNCHANGED](): void;
}

/** Returns a context that builds the state only on first access, because that may run `initial` or `migrate`. */
export function lazyAuthorizeContext(state: () => PlainObjectOrArray): LazyAuthorizeContext {
  let draft: Draft | undefined;
  return {
    get state() {
      draft ??= new Draft(state(), false, "authorize");
      return draft.state;
    },
    [CHECK_UNCHANGED]() {
      const used = draft;
      draft = undefined;
      used?.checkUnchanged();
    },
  };
}

/** Calls the `authorize` function of an object type, with the object's state only if the function uses it. */
export class ObjectAuthorizer {
  readonly #application: AppInvoker;
  /**
   * `authorize` gets the state through its fourth parameter. These are the types whose `authorize` has read the state
   * although it does not declare that parameter, as happens with a wrapper function that takes `...args`.
   */
  readonly #stateReaders = new Set<ObjectDefinition>();
  readonly #tags = new WeakMap<object, { readonly definition: ObjectDefinition; readonly tag: string }>();
  /**
   * The context that `authorize` gets while the state is not available yet. Reading its state throws, which reveals
   * that `authorize` needs the state.
   */
  readonly #probe: AuthorizeContext<PlainObjectOrArray>;
  #probes = 0;

  constructor(application: AppInvoker) {
    this.#application = application;
    this.#probe = lazyAuthorizeContext(() => {
      this.#probes += 1;
      throw new Error("the state is not read yet: authorize will be asked again with it");
    });
  }

  usesState(definition: ObjectDefinition): boolean {
    return (definition.authorize?.length ?? 0) > 3 || this.#stateReaders.has(definition);
  }

  /**
   * Calls `authorize` without the state, unless `authorize` is known to use the state. Returns true if the caller is
   * allowed regardless of the state, and false if the verdict depends on the state. Throws like `demand` if the caller
   * is refused.
   */
  admits(definition: ObjectDefinition, question: AuthorizeArgs): boolean {
    if (definition.authorize === undefined) return true;
    if (this.usesState(definition)) return false;
    const probes = this.#probes;
    const verdict = this.#application.authorize(definition, question, this.#probe);
    // `#probe` throws when `authorize` reads the state, and counts that in `#probes`. If the count has risen, ignore
    // the verdict, even if `authorize` has caught the error.
    if (this.#probes !== probes) {
      this.#stateReaders.add(definition);
      return false;
    }
    if (verdict !== true) throw this.#errorOf(verdict, definition, question);
    return true;
  }

  /** Calls `authorize`. Throws DL_ERR_NOT_AUTHORIZED if it refuses, or DL_ERR_COMMAND_FAILED if it throws. */
  demand(definition: ObjectDefinition, question: AuthorizeArgs, context: LazyAuthorizeContext): void {
    const verdict = this.#verdictOf(definition, question, context);
    if (verdict !== true) throw this.#errorOf(verdict, definition, question);
  }

  /**
   * True if `authorize` allows the call. An exception counts as a denial and is not reported, so after a denial the
   * calling code must call `demand`, which reports the exception.
   */
  allows(definition: ObjectDefinition, question: AuthorizeArgs, context: LazyAuthorizeContext): boolean {
    return this.#verdictOf(definition, question, context) === true;
  }

  /**
   * Returns a tag that identifies an object's state and the code that authorizes it, so that an approval can be cached
   * until either changes. The tag stays the same after a command that changes only rows. The tag is random, so it
   * reveals nothing about the state, and no other replica or process has the same one.
   */
  tagOf(definition: ObjectDefinition, stored: StoredObject | undefined): string {
    const state = stored?.state ?? definition;
    const known = this.#tags.get(state);
    if (known?.definition === definition) return known.tag;
    const tag = this.#application.random.uuid();
    this.#tags.set(state, { definition, tag });
    return tag;
  }

  #verdictOf(definition: ObjectDefinition, question: AuthorizeArgs, context: LazyAuthorizeContext): Verdict {
    const verdict = this.#application.authorize(definition, question, context);
    try {
      context[CHECK_UNCHANGED]();
      return verdict;
    } catch (thrown) {
      return { thrown };
    }
  }

  #errorOf(
    verdict: Exclude<Verdict, true>,
    definition: ObjectDefinition,
    { caller, key, name }: AuthorizeArgs,
  ): OpError {
    if (verdict !== false) return this.#application.authorizeFailure(definition, key, verdict.thrown);
    const what = `${name} of ${JSON.stringify(key)} to ${caller ?? "callers without a name"}`;
    return new OpError("DL_ERR_NOT_AUTHORIZED", `${definition.name}.authorize refuses ${what}`);
  }
}
