/** The tracing channels of objects (docs/operate/tracing.md). Their names and contexts are a public interface. */
import { type TracingChannel, tracingChannel } from "node:diagnostics_channel";

interface TracedObject {
  /** Undefined on a host that knows no keyspace for the object, as in `TestObjects`. */
  readonly keyspace: string | undefined;
  readonly type: string;
  readonly key: string;
}

interface CallTrace extends TracedObject {
  readonly method: string;
}

interface EffectTrace extends TracedObject {
  readonly name: string;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
}

/** A tracing channel. Check `hasSubscribers` before creating a context, so that an untraced call allocates nothing. */
interface Tracer<Context extends object> extends Pick<TracingChannel<Context>, "start"> {
  readonly hasSubscribers: boolean;
  tracePromise<Result>(run: () => Promise<Result>, context: Context): Promise<Result>;
}

/** The tracing channel for calls of objects. */
export const CALL_TRACER = tracingChannel("drumline:call") as Tracer<CallTrace>;
/** The tracing channel for attempts of effects. */
export const EFFECT_TRACER = tracingChannel("drumline:effect") as Tracer<EffectTrace>;
