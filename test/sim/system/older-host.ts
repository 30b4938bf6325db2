/**
 * Lets a simulated host imitate an older version. It reports that version, sends its build in the handshake, and ignores
 * the feature level in the masters' replies.
 */
import assert from "node:assert/strict";
import { NatsMasterClient } from "../../../nodehost/agent/nats-master-client.js";
import type { MasterClientFactory } from "../../../nodehost/api/options/imaster-client.js";
import type { TransportFactory } from "../../../nodehost/transport/tcp-transport.js";
import type { Build } from "../../../shared/types/features.js";

export function olderTransport(older: Build, make: TransportFactory | undefined): TransportFactory {
  return (setup) => {
    const hello = () => ({ ...setup.hello(), build: { ...older, requiredLevel: 0 } });
    return make?.({ ...setup, hello }) ?? assert.fail("a simulated network");
  };
}

export function olderMasterClient(
  older: Pick<Build, "version" | "featureLevel">,
  options: Omit<ConstructorParameters<typeof NatsMasterClient>[0], "host" | "onPushed">,
): MasterClientFactory {
  return ({ learnFeatureLevel: _, ...host }) => {
    const real = new NatsMasterClient({ ...options, host, onPushed: () => {} });
    const send = real.sendNodeHostInfo.bind(real);
    real.sendNodeHostInfo = (url, info, call) => send(url, { ...info, ...older }, call);
    return real;
  };
}
