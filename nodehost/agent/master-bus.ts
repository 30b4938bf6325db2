/**
 * Connects a host to its masters, either with a custom client from the options or with the default client on the
 * message bus. The default client signs its messages if the host has a certificate.
 */

import type { MutualTls } from "../../shared/access/tls/index.js";
import { connectNats, withMessageSigning } from "../../shared/bus/index.js";
import type { Bus } from "../../shared/bus/port.js";
import type { Env } from "../../shared/env/env.js";
import type { IMasterClient, MasterClientHost } from "../api/options/imaster-client.js";
import type { MasterLink } from "../api/options/options.js";
import { discoverDeployment, NatsMasterClient, type NatsMasterClientOptions } from "./nats-master-client.js";

/** A host's connection to its masters, from which it creates master clients. */
export interface MasterConnection {
  /** The `url` argument for the client's methods: the configured NATS servers, or "" if there are none. */
  readonly url: string;
  createClient(host: MasterClientHost, options: Omit<NatsMasterClientOptions, "bus" | "env" | "host">): IMasterClient;
  /** Creates a client that is used only to ask the masters for the deployment id. */
  createAsker(host: MasterClientHost): Pick<IMasterClient, "getDeploymentId" | "stop">;
  /** Closes the connection to NATS, if this host has opened one. */
  close(): Promise<void>;
}

export interface MasterConnectionOptions {
  readonly mutualTls: MutualTls | undefined;
  readonly env: Env;
  /** Name of this connection in the broker's monitoring. */
  readonly name: string;
}

/** Prepares a host's connection to its masters. Connects to NATS, unless `link` provides a bus or a custom client. */
export function connectMasters(link: MasterLink, { env, name, mutualTls }: MasterConnectionOptions): MasterConnection {
  const { nats = [], client, controlSignatures: signatures } = link;
  const servers = isBus(nats) ? [] : [nats].flat();
  const url = servers.join(",");
  if (client !== undefined) {
    const create = (host: MasterClientHost): IMasterClient => client.call(link, host);
    return { url, createClient: create, createAsker: create, close: async () => {} };
  }
  const settings = { ...link, tlsCert: mutualTls?.certFile, tlsKey: mutualTls?.keyFile };
  const plain = isBus(nats) ? nats : connectNats(settings, { servers, env, name });
  const bus = withMessageSigning(plain, { mutualTls, signatures, env });
  return {
    url,
    createClient: (host, options) => new NatsMasterClient({ ...options, bus, env, host }),
    createAsker: () => ({ getDeploymentId: (_url, call) => discoverDeployment(bus, env, call), stop: async () => {} }),
    close: async () => (plain === nats ? undefined : plain.close()),
  };
}

function isBus(value: MasterLink["nats"]): value is Bus {
  return typeof value === "object" && "publish" in value;
}
