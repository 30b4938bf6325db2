/** Reads state hashes from hosts over gRPC. Each call uses its own connection, because there are few of them. */

import type { ClientAccess } from "../../shared/access/index.js";
import { HostClient } from "../../shared/client/index.js";
import type { StateSource } from "./scrub.js";

const CALL_MS = 5_000;

export function hostStates(access: ClientAccess): StateSource {
  const call = async <T>(apiAddress: string, ask: (client: HostClient) => Promise<T>): Promise<T> => {
    const client = new HostClient(apiAddress, access);
    try {
      return await ask(client);
    } finally {
      client.close();
    }
  };
  return {
    mark: (apiAddress, shardId) => call(apiAddress, (c) => c.markState(shardId, { timeoutMs: CALL_MS })),
    stateAt: (apiAddress, shardId, index) => call(apiAddress, (c) => c.stateAt(shardId, index, { timeoutMs: CALL_MS })),
  };
}
