/** `import { open } from "drumline/server"`: a whole deployment inside the application's own process. */

import { logOrEmitWarning } from "../../nodehost/api/options/warn.js";
import { createObjectApp, definitionsByName } from "../../nodehost/objects/app.js";
import { connect, type FeedClient, type ObjectClient } from "../../shared/client/objects/index.js";
import type { ErrorHandler } from "../../shared/env/error-tracker.js";
import { createFallbackLogger } from "../../shared/env/fallback-logger.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { omitUndefined } from "../../shared/input/omit-undefined.js";
import type { ObjectDefinition } from "../../shared/objects/define.js";
import { inEmptyContext } from "../../shared/patches/empty-context.js";
import { parseChangeLogSize } from "./change-log.js";
import { MAIN_KEYSPACE_AND_APP } from "./names.js";
import { changedImmutableOptions, type OpenDeploymentOptions, parseOpenDeploymentOptions } from "./open-options.js";
import { openOrReuse, type ReusableDeployment } from "./reuse.js";
import { type SingleProcessSettings, tlsAndTokenOptionsOf } from "./settings.js";
import { type SingleAddresses, startSingleProcess } from "./single.js";

export type { OpenDeploymentOptions, OpenSettings } from "./open-options.js";
export type { SingleAddresses } from "./single.js";

/** The client of a deployment that runs in this process. `open` returns this client, which is also a `FeedClient`. */
export interface OpenDeployment extends ObjectClient {
  /** Where other clients reach the deployment. */
  readonly addresses: SingleAddresses;
  /**
   * Stops the deployment and releases its directory. Until then, the deployment keeps the process alive. Calls in
   * flight end with outcome `unknown`. Idempotent. No acknowledged call is lost if the process exits without calling
   * `close`.
   */
  close(): Promise<void>;
  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * Opens an embedded deployment: runs a master and a host in this process, with all data in one directory, and resolves
 * to a client for the objects.
 *
 * The first start creates the keyspace `main`. Every shard has one voter: an acknowledged call survives a crash, but
 * not the loss of the disk. The directory can later grow to several machines.
 *
 * Rejects with DL_ERR_DIRECTORY_LOCKED if the directory is in use (but see `reuse`), DL_ERR_INVALID_CONFIG,
 * DL_ERR_APP_INVALID, DL_ERR_ADDRESS_IN_USE, or an error of the storage.
 *
 * @example
 * ```ts
 * import { open } from "drumline/server";
 * import { Account } from "./account.js";
 *
 * const drumline = await open({ objects: [Account], data: "data" });
 * console.log(await drumline.object(Account, "alice").deposit(100));
 * await drumline.close();
 * ```
 */
export async function open(options: OpenDeploymentOptions): Promise<OpenDeployment & FeedClient> {
  // Do not inherit the caller's async context. The deployment outlives its caller, which may be the first request of a
  // web server.
  return await inEmptyContext(async () => {
    const settings = await parseOpenDeploymentOptions(options);
    return await openOrReuse(settings.data, options, (onClosed) => openDeployment(options, settings, onClosed));
  });
}

async function openDeployment(
  options: OpenDeploymentOptions,
  settings: SingleProcessSettings,
  onClosed: () => void,
): Promise<ReusableDeployment<OpenDeployment & FeedClient>> {
  const {
    shards,
    logger = createFallbackLogger(createRealEnv().now),
    commandLimitMs,
    timeoutMs,
    effectsFinishMs,
  } = options;
  // A later `open` with `reuse` brings edited application code: it replaces the object definitions, and stores its
  // options in `latest`. The error handlers may have been edited too, so they are always read from `latest`.
  const definitions = definitionsOf(options);
  let latest = options;
  const onError: ErrorHandler | undefined = options.onError && ((...args) => latest.onError?.(...args));
  const isPrivate = settings.ports === undefined && settings.objectsPort === undefined;
  const { showErrors = isPrivate || process.env["NODE_ENV"] === "development" } = options;
  const single = await startSingleProcess({
    settings,
    apps: [createObjectApp(MAIN_KEYSPACE_AND_APP, definitions)],
    calls: { showErrors, effectsFinishMs, onError, ...omitUndefined({ commandLimitMs }) },
    needsObjects: true,
    shards,
    storage: options.storage,
    changeLog: parseChangeLogSize(options.changeLog),
    logger,
    onFatal: (error) => (latest.onFatal ?? throwUncaught)(error),
  });
  const { addresses } = single;
  const access = {
    keyspace: MAIN_KEYSPACE_AND_APP,
    tls: tlsAndTokenOptionsOf(settings)?.mutualTls,
    ...omitUndefined({ timeoutMs }),
  };
  try {
    const client = await connect([addresses.api], access, single.ownHost);
    const closeClient = client.close.bind(client);
    let closing: Promise<void> | undefined;
    const close = (): Promise<void> => {
      closeClient();
      closing ??= single.close().finally(onClosed);
      return closing;
    };
    const update = (next: OpenDeploymentOptions): void => {
      if (replaceAll(definitions, definitionsOf(next))) inEmptyContext(single.redefine);
      const fixed = changedImmutableOptions(options, next).join(", ");
      if (fixed !== "" && fixed !== changedImmutableOptions(options, latest).join(", "))
        logOrEmitWarning(
          logger,
          {},
          `reuse cannot change ${fixed} of the running deployment: restart the process for that`,
        );
      latest = next;
    };
    const opened = Object.assign(client, { addresses, close, [Symbol.asyncDispose]: close });
    return { client: opened, update, closing: () => closing };
  } catch (error) {
    await single.close().catch(() => {});
    throw error;
  }
}

function definitionsOf({ objects }: OpenDeploymentOptions): Map<string, ObjectDefinition> {
  return definitionsByName(MAIN_KEYSPACE_AND_APP, [...new Set(objects)]);
}

/** Replaces the contents of `map` by those of `next`. Returns false if the maps were already equal. */
function replaceAll<Value>(map: Map<string, Value>, next: ReadonlyMap<string, Value>): boolean {
  if (map.size === next.size && [...next].every(([key, value]) => map.get(key) === value)) return false;
  map.clear();
  for (const [key, value] of next) map.set(key, value);
  return true;
}

function throwUncaught(error: unknown): void {
  setImmediate(() => {
    throw error;
  });
}
