/**
 * Implements `connect` and `connectKeyspaces`, which let any Node program call replicated objects. The program needs
 * the addresses of only some hosts, because those hosts know which shards have the objects, and which hosts run the
 * shards. The public functions are documented in nodehost/objects-on-demand.ts, and load this file at their first call.
 */

import { ACCESS_OPTIONS } from "../../access/access.js";
import { Access, type ClientAccess, type OwnHost } from "../../access/index.js";
import { OpError } from "../../errors.js";
import { invalidArgument } from "../../input/arguments.js";
import { isApiAddress, splitCommaList } from "../../input/host-port.js";
import { NUMBER, OptionTable, STRING } from "../../input/option-table.js";
import { DEFAULT_TIMEOUT_MS } from "../hosts/timing.js";
import { ShardClient } from "../shards/shard-client.js";
import { ShardRegistry } from "../shards/shard-registry.js";
import { KeyspaceConnections } from "./keyspace-connections.js";
import type { FeedClient, Keyspaces } from "./object-client.js";

/** Timeout and credentials of a connection made by `connectKeyspaces`. */
export interface ConnectKeyspacesOptions extends ClientAccess {
  /** Timeout of connecting and of each call, in milliseconds. Default 10,000. */
  readonly timeoutMs?: number;
}

/** Keyspace, timeout and credentials of a connection made by `connect`. */
export interface ConnectOptions extends ConnectKeyspacesOptions {
  /** Name of the keyspace that has the objects. Default: the deployment's default keyspace, which need not be its only one. */
  readonly keyspace?: string;
}

const KEYSPACES_OPTIONS = new OptionTable<ConnectKeyspacesOptions>({ ...ACCESS_OPTIONS.rules, timeoutMs: NUMBER });
const CONNECT_OPTIONS = new OptionTable<ConnectOptions>({
  ...ACCESS_OPTIONS.rules,
  keyspace: STRING,
  timeoutMs: NUMBER,
});

/** Implements the public `connect`. */
export async function connect(
  hosts: string | readonly string[],
  options: ConnectOptions = {},
  ownHost?: OwnHost,
): Promise<FeedClient & Keyspaces> {
  CONNECT_OPTIONS.check("connect", options);
  const { tls, token } = options;
  const addresses = addressesOf(hosts);
  return await connectWithAccess(new Access({ tls, token }, ownHost), addresses, options);
}

/** Implements the public `connectKeyspaces`. */
export async function connectKeyspaces(
  hosts: string | readonly string[],
  options: ConnectKeyspacesOptions = {},
): Promise<Keyspaces> {
  KEYSPACES_OPTIONS.check("connectKeyspaces", options);
  const { tls, token } = options;
  const addresses = addressesOf(hosts);
  return await openConnections(new Access({ tls, token }), addresses, options);
}

/** Like `connect`, for addresses and options that are already validated. */
export async function connectWithAccess(
  access: Access,
  addresses: readonly string[],
  options: ConnectOptions,
): Promise<FeedClient & Keyspaces> {
  const connections = await openConnections(access, addresses, options);
  try {
    const client = await connections.mainClient();
    if (options.keyspace === undefined && "keyspace" in options) checkSingleKeyspace(connections.registry);
    return client;
  } catch (error) {
    connections.close();
    throw error;
  }
}

async function openConnections(
  access: Access,
  addresses: readonly string[],
  { keyspace, timeoutMs = DEFAULT_TIMEOUT_MS, tls }: ConnectOptions,
): Promise<KeyspaceConnections> {
  const registry = ShardRegistry.create(addresses, access);
  const shards = new ShardClient(registry);
  await shards.connectDuring(registry.start({ timeoutMs }), addresses);
  return new KeyspaceConnections(registry, shards, { keyspace, timeoutMs, isNamed: tls !== undefined });
}

function addressesOf(hosts: string | readonly string[]): readonly string[] {
  const addresses = typeof hosts === "string" ? splitCommaList(hosts) : hosts;
  const wrong = addresses.find((address) => !isApiAddress(address));
  if (wrong === undefined) return addresses;
  throw new OpError("DL_ERR_INVALID_ADDRESS", `host is ${JSON.stringify(wrong)}, expected host:port`);
}

/**
 * Throws unless the deployment has only one keyspace, counting restored ones. With an unset variable as `keyspace`, a
 * program that is meant for another keyspace would work on the default one.
 */
function checkSingleKeyspace({ shards }: ShardRegistry): void {
  const names = [...new Set([...shards.values()].flatMap(({ slots }) => slots?.keyspace ?? []))].sort();
  if (names.length > 1) throw invalidArgument(`connect: keyspace is undefined, expected one of ${names.join(", ")}`);
}
