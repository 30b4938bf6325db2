/** Lets the host report the splits of its object shards to the masters, and make their children. */
import type { Timers } from "../../../shared/env/env.js";
import { SPLIT_PHASES } from "../../../shared/types/control.js";
import type { AttachedObjects, HostCalls } from "../../api/host-calls.js";
import { ShardMachine } from "../state/machine.js";
import { childPayload } from "./split.js";

export function splitObjects(
  host: Pick<HostCalls, "machineOf">,
  timers: Timers,
): NonNullable<AttachedObjects["splits"]> {
  const giveWay = (): Promise<void> => new Promise((resolve) => timers.soon(resolve));
  return {
    splitOf(shardId) {
      const machine = host.machineOf(shardId);
      if (!(machine instanceof ShardMachine)) return undefined;
      const { splitId, phase, sealedIndex, children } = machine.split;
      return { splitId, phase: SPLIT_PHASES[phase] ?? "open", sealedIndex, ...(children.length > 0 && { children }) };
    },
    childPayload: (payload, child) => childPayload(payload, { ...child, giveWay }),
  };
}
