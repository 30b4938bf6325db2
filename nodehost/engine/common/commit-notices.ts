/**
 * Holds back messages that only tell a commit index for which nobody waits. Such a message would cost a system call
 * here and a wake-up there. It leaves with the next message to its host, for whichever shard.
 *
 * Invariants: messages to a host keep their order, and none is held for longer than `HOLD_MS`.
 */
import type { TimerHandle, Timers } from "../../../shared/env/env.js";
import type { WireMessage } from "../../../shared/raft/message.js";
import type { Target } from "../../../shared/types/ids.js";
import type { Transport } from "../../transport/port.js";

/** Watches and stale reads on a follower see the last write before a pause this much later. */
export const HOLD_MS = 5;

export class CommitNotices {
  readonly #transport: Pick<Transport, "send" | "flush">;
  readonly #timers: Timers;
  readonly #held = new Map<Target, WireMessage[]>();
  #timer: TimerHandle | undefined;

  constructor(transport: Pick<Transport, "send" | "flush">, timers: Timers) {
    this.#transport = transport;
    this.#timers = timers;
  }

  hold(target: Target, notice: WireMessage): void {
    const held = this.#held.get(target);
    if (held === undefined) this.#held.set(target, [notice]);
    else held.push(notice);
    this.#timer ??= this.#timers.after(HOLD_MS, () => this.sendAll());
  }

  /** Sends any other message, behind the notices for its host. */
  send(target: Target, message: WireMessage): void {
    if (this.#held.size > 0) this.#release(target);
    this.#transport.send(target, message);
  }

  sendAll(): void {
    if (this.#held.size === 0) return;
    for (const target of this.#held.keys()) this.#release(target);
    this.#transport.flush();
  }

  #release(target: Target): void {
    const held = this.#held.get(target);
    if (held === undefined) return;
    this.#held.delete(target);
    for (const notice of held) this.#transport.send(target, notice);
    if (this.#held.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
