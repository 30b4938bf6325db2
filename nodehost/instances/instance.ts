/** One of several hosts that an application runs on one machine. */

import { OpError } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { parseHostPort } from "../../shared/input/host-port.js";
import {
  checkNoDataBeyondInstanceCount,
  instanceAddress,
  instanceDirectory,
  instanceLabels,
} from "../../shared/instances/index.js";
import { type NodeHostOptions, readIdentity } from "../api/index.js";
import { checkNodeHostOptions } from "../api/options/check-options.js";
import { NodeHost } from "../host/nodehost.js";

/**
 * The instance that a process runs: one of several hosts that an application runs on one machine. The instance is
 * passed to the `start` function of the application's module; see `startInstances`.
 */
export interface Instance {
  /** Number of this instance, starting at 1. */
  readonly number: number;
  /** Number of instances on this machine. */
  readonly count: number;
  /**
   * Opens the NodeHost of this instance. Pass the `options` of instance 1, whichever instance this is. They are
   * adjusted as follows:
   * - From instance 2 on, the data is in a subdirectory of `dataDir` and of `walDir`, such as `instances/2`.
   * - Each instance's ports are 10 higher than the previous instance's ports.
   * - The label `machine` defaults to the host name in `raftAddress`.
   * - From instance 2 on, the instance number is appended to the label `name`, if there is one.
   *
   * Rejects as `NodeHost.open` does. Also rejects with DL_ERR_INVALID_CONFIG if `options` have a `hostId`, or if an
   * instance with a number above `count` has data in `dataDir`.
   */
  openHost(options: NodeHostOptions): Promise<NodeHost>;
}

/** Creates the `Instance` that is passed to the application's `start`. `number` runs from 1 to `count`. */
export function createHostInstance(number: number, count: number): Instance {
  return {
    number,
    count,
    openHost: async (options) => {
      checkNodeHostOptions(options);
      await checkNoDataBeyondInstanceCount(options.dataDir, count, hostIdIn);
      return await NodeHost.open(hostOptionsForInstance(options, number));
    },
  };
}

async function hostIdIn(directory: string): Promise<string | undefined> {
  return (await readIdentity(createRealFiles(), directory))?.hostId;
}

/** Derives the host options of an instance from those of the first instance. */
export function hostOptionsForInstance(options: NodeHostOptions, instance: number): NodeHostOptions {
  const { raftAddress, listenAddress, apiAddress, apiListenAddress, dataDir, walDir, hostId, labels } = options;
  if (hostId !== undefined) {
    throw new OpError(
      "DL_ERR_INVALID_CONFIG",
      `hostId is ${hostId}, but each instance has an id of its own: leave it out`,
    );
  }
  const addresses = { listenAddress, apiAddress, apiListenAddress };
  const given = Object.entries(addresses).flatMap(([name, address]) =>
    address === undefined ? [] : [[name, instanceAddress(address, instance)]],
  );
  const machine = parseHostPort(raftAddress)?.host;
  return {
    ...options,
    ...Object.fromEntries(given),
    raftAddress: instanceAddress(raftAddress, instance),
    dataDir: instanceDirectory(dataDir, instance),
    ...(walDir === undefined ? {} : { walDir: instanceDirectory(walDir, instance) }),
    labels: instanceLabels(labels, machine, instance),
  };
}
