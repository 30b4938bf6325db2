/**
 * Detects when this master itself receives no messages: the bus is down, a probe that it sent to itself is lost, or its
 * event loop has stalled. The monitor tells the failure detector, which would otherwise blame the hosts for the
 * silence.
 *
 * The monitor has two more tasks:
 * - It switches this master to another NATS server if the probes do not return, or if reports arrive from only one
 *   machine.
 * - It calls `onDown` when the detector declares a host Down.
 */
import type { Bus } from "../../shared/bus/port.js";
import { ServerSwitcher } from "../../shared/bus/server-switcher.js";
import { masterSelfProbeSubject } from "../../shared/bus/subjects.js";
import type { Env, TimerHandle } from "../../shared/env/env.js";
import { isOpError } from "../../shared/errors.js";
import type { FailureDetector } from "../detect/index.js";

/** The options of `ConnectivityMonitor`. */
export interface WatchOptions {
  readonly env: Env;
  readonly bus: Pick<Bus, "publish" | "subscribe" | "status" | "onStatus" | "move">;
  readonly detector: Pick<
    FailureDetector,
    "onProbe" | "onLink" | "onStall" | "tick" | "downs" | "aloneMs" | "reportIntervalMs"
  >;
  readonly deploymentId: number;
  /** Part of the subject of this master's probes. */
  readonly masterId: string;
  readonly tickMs: number;
  readonly loopLagMs: number;
  /** Called when the detector declares a host Down. */
  readonly onDown: () => void;
}

const PROBE = new Uint8Array(0);
const PROBE_INTERVAL_MS = 500;
/**
 * This master switches to another NATS server after this many lost probes. A probe is a message that this master sends
 * to itself over NATS. Sending this many probes takes less time than the detector's `probeTimeoutMs`. So if the switch
 * succeeds, the detector never concludes that this master receives no messages.
 */
const MOVE_AFTER_PROBES = 3;
/**
 * A master that receives reports from at most one machine may be on a NATS server that is cut off from the other
 * servers. It switches to another server after this many report intervals, but not before `MOVE_AFTER_MS_MIN`. If only
 * one machine is expected to report, the master switches only if no reports arrive at all.
 *
 * Hosts that cannot reach the master switch servers too. The master waits long enough for them to try the other
 * servers, so that they can find it before it leaves its own server.
 */
const MOVE_AFTER_INTERVALS = 6;
const MOVE_AFTER_MS_MIN = 6_000;

/**
 * Detects when this master itself receives no messages, and tells the failure detector, so that silent hosts are not
 * blamed.
 */
export class ConnectivityMonitor {
  readonly #options: WatchOptions;
  readonly #release: (() => void)[] = [];
  #timer: TimerHandle | undefined;
  #lastTickMs: number;
  #lastProbeMs = Number.NEGATIVE_INFINITY;
  #downs = 0;
  /** The number of probes that have been sent since a probe last returned. */
  #probesOut = 0;
  readonly #searches: { readonly self: ServerSwitcher; readonly hosts: ServerSwitcher };

  constructor(options: WatchOptions) {
    this.#options = options;
    this.#lastTickMs = options.env.now();
    const { bus, env } = options;
    this.#searches = {
      self: new ServerSwitcher(bus, env, "this master itself"),
      hosts: new ServerSwitcher(bus, env, "the hosts of other machines"),
    };
  }

  start(): void {
    const { bus, env, detector, deploymentId, masterId, tickMs } = this.#options;
    const probe = bus.subscribe(masterSelfProbeSubject(deploymentId, masterId), () => {
      this.#probesOut = 0;
      detector.onProbe(env.now());
    });
    detector.onLink(bus.status().connected, env.now());
    this.#release.push(
      () => probe.close(),
      bus.onStatus((status) => detector.onLink(status.connected, env.now())),
    );
    this.#timer = env.timers.every(tickMs, () => this.#tick());
  }

  stop(): void {
    this.#timer?.cancel();
    for (const release of this.#release) release();
  }

  #search(): void {
    const { detector } = this.#options;
    const { self, hosts } = this.#searches;
    self.poll(this.#probesOut * PROBE_INTERVAL_MS, MOVE_AFTER_PROBES * PROBE_INTERVAL_MS);
    hosts.poll(detector.aloneMs(), Math.max(MOVE_AFTER_MS_MIN, MOVE_AFTER_INTERVALS * detector.reportIntervalMs));
  }

  #tick(): void {
    const { env, bus, detector, deploymentId, masterId, tickMs, loopLagMs, onDown } = this.#options;
    const nowMs = env.now();
    const lateMs = nowMs - this.#lastTickMs - tickMs;
    this.#lastTickMs = nowMs;
    if (lateMs > loopLagMs) detector.onStall(lateMs, nowMs);
    if (nowMs - this.#lastProbeMs >= PROBE_INTERVAL_MS) {
      this.#lastProbeMs = nowMs;
      this.#search();
      try {
        bus.publish(masterSelfProbeSubject(deploymentId, masterId), PROBE);
        this.#probesOut += 1;
      } catch (error) {
        this.#probesOut = 0;
        // An OpError means that the bus is not connected. It is ignored, because the detector already learns that from
        // the bus status.
        if (!isOpError(error)) throw error;
      }
    }
    detector.tick(nowMs);
    if (detector.downs === this.#downs) return;
    this.#downs = detector.downs;
    onDown();
  }
}
