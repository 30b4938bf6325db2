/**
 * Keeps the versions that the other masters send when they connect. A connection between two masters is refused if
 * either side does not support the current feature level. A master that is too old could not apply the commands of that
 * level, and if it skipped them, its state would permanently differ from the state of the other masters.
 */
import type { PeerBuild, PeerRules } from "../../nodehost/index.js";
import { OpError } from "../../shared/errors.js";
import { type Build, FEATURE_LEVEL_MAX, newerVersionNeededMessage } from "../../shared/types/features.js";

/** Keeps the versions of the other masters, and refuses connections if either side is too old for the feature level. */
export class MasterVersionGuard implements PeerRules {
  readonly #levelInForce: () => number;
  readonly #builds = new Map<string, Build>();
  /**
   * The feature level that is being proposed, or 0. Peers that do not support this level are refused before it is
   * committed. Otherwise a peer could reconnect with an older version between the proposal and its commit.
   */
  #proposed = 0;
  #fault: OpError | undefined;

  /** Wall clock at the start of this master. */
  readonly startedAtMs: number;

  constructor(levelInForce: () => number, startedAtMs: number) {
    this.#levelInForce = levelInForce;
    this.startedAtMs = startedAtMs;
  }

  /** Set if peers require a feature level that this version does not support. */
  get fault(): OpError | undefined {
    return this.#fault;
  }

  /**
   * Returns the version of the master at this address, or undefined if it has not connected since this master started.
   */
  of(raftAddress: string): Build | undefined {
    return this.#builds.get(raftAddress);
  }

  readonly requiredLevel = (): number => Math.max(this.#levelInForce(), this.#proposed);

  readonly onPeer = ({ raftAddress, requiredLevel, ...build }: PeerBuild): void => {
    this.#builds.set(raftAddress, build);
    if (requiredLevel <= FEATURE_LEVEL_MAX) return;
    this.#fault ??= new OpError("DL_ERR_VERSION", newerVersionNeededMessage(requiredLevel));
    throw this.#fault;
  };

  async whileProposing<T>(level: number, propose: () => Promise<T>): Promise<T> {
    this.#proposed = level;
    try {
      return await propose();
    } finally {
      this.#proposed = 0;
    }
  }
}
