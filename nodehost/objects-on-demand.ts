/**
 * The functions of `drumline/objects` whose implementation is large. `connect` imports its implementation on demand,
 * and the other functions get theirs from the host. Thus a module that only defines objects loads none of that code,
 * and a client loads no host code. For that reason this file imports almost nothing but types.
 */
import type { HttpServer } from "../shared/access/index.js";
import type { ConnectKeyspacesOptions, ConnectOptions, FeedClient, Keyspaces } from "../shared/client/objects/index.js";
import { invalidArgument } from "../shared/input/arguments.js";
import { BOOLEAN, FUNCTION, NUMBER, OBJECT, OptionTable } from "../shared/input/option-table.js";
import type { ObjectCalls } from "../shared/objects/port.js";
import type { NodeHost } from "./host/nodehost.js";
import type { ObjectCallsOptions } from "./objects/host-objects.js";
import type { ServeObjectsOptions } from "./objects/http/gateway.js";
import type { ObjectHost } from "./objects/ports/object-host.js";

const OBJECT_CALLS_OPTIONS = new OptionTable<ObjectCallsOptions>({
  showErrors: BOOLEAN,
  onError: FUNCTION,
  commandLimitMs: NUMBER,
  showKeys: BOOLEAN,
  effectsMax: NUMBER,
  effectsEachMax: NUMBER,
  effectsFinishMs: NUMBER,
  peers: OBJECT,
});

/**
 * Connects to a running deployment, and resolves to a client for its objects. `hosts` are the gRPC addresses
 * (`host:port`) of some of its hosts, as an array or a comma-separated string.
 *
 * Resolves when all shards of the keyspace are known. Rejects with DL_ERR_INVALID_ADDRESS, DL_ERR_UNREACHABLE,
 * DL_ERR_DEPLOYMENT_MISMATCH or DL_ERR_KEYSPACE_NOT_FOUND, and with DL_ERR_SHARD_NOT_READY if the keyspace is still
 * being created at the timeout.
 *
 * @example
 * ```ts
 * import { connect } from "drumline/objects";
 * import { Account } from "./account.js";
 *
 * const drumline = await connect("10.0.0.1:7501,10.0.0.2:7501");
 * console.log(await drumline.object(Account, "alice").deposit(100));
 * drumline.close();
 * ```
 */
export async function connect(
  hosts: string | readonly string[],
  options: ConnectOptions = {},
): Promise<FeedClient & Keyspaces> {
  const client = await import("../shared/client/objects/index.js");
  return await client.connect(hosts, options);
}

/**
 * Like `connect`, for a program that uses many keyspaces, such as one for each tenant. All of them share the same
 * connections. The deployment need not have a keyspace yet.
 *
 * @example
 * ```ts
 * import { connectKeyspaces } from "drumline/objects";
 * import { Account } from "./account.js";
 *
 * const tenants = await connectKeyspaces("10.0.0.1:7501,10.0.0.2:7501");
 * const acme = await tenants.keyspace("acme");
 * console.log(await acme.object(Account, "alice").deposit(100));
 * tenants.close();
 * ```
 */
export async function connectKeyspaces(
  hosts: string | readonly string[],
  options: ConnectKeyspacesOptions = {},
): Promise<Keyspaces> {
  const client = await import("../shared/client/objects/index.js");
  return await client.connectKeyspaces(hosts, options);
}

/**
 * Enables the host to run commands and queries, including calls that arrive over gRPC, for the objects of every shard
 * that has a replica on this host. Call it once per host.
 */
export function objectCalls(host: ObjectHost, options: ObjectCallsOptions = {}): ObjectCalls {
  OBJECT_CALLS_OPTIONS.check("objectCalls", options);
  return codeOf(host).objectCalls(host, options);
}

/**
 * Serves the objects of the host's deployment over HTTP, or over HTTPS with the host's certificate and roles. Close the
 * returned server before you close the host. Rejects with DL_ERR_ADDRESS_IN_USE, DL_ERR_INVALID_ADDRESS or
 * DL_ERR_INVALID_CONFIG.
 */
export async function serveObjects(host: ObjectHost, options: ServeObjectsOptions): Promise<HttpServer> {
  return await codeOf(host).serveObjects(host, options);
}

function codeOf(host: ObjectHost): NodeHost["objectCode"] {
  const code: NodeHost["objectCode"] | undefined = Object(host).objectCode;
  if (code === undefined) throw invalidArgument("the host must be a NodeHost of the same version of drumline");
  return code;
}
