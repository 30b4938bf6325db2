/** Creates the hosts for one test in the transport suite, and defines the interface of a transport under test. */
import type { Env } from "../../../shared/env/env.js";
import type { WireMessage } from "../../../shared/raft/message.js";
import type { DetailedStats } from "../../transport/core.js";
import type { TransportLimits } from "../../transport/limits.js";
import type { Hello, Transport } from "../../transport/port.js";
import type { TcpTransportOptions } from "../../transport/tcp-transport.js";
import { MemoryAddressBook, numberedMessage, RecordingTransportHandler } from "./suite-kit.js";

/** A transport with detailed counters. */
export interface TestedTransport extends Transport {
  /** Counters since the transport was created. */
  stats(): DetailedStats;
}

/** An implementation under test. */
export interface TransportHarness {
  readonly env: Env;
  /** Creates a transport. The suite starts and closes it. */
  create(options: Omit<TcpTransportOptions, "env">): TestedTransport;
  /** Sends raw bytes to the address `to`, as if the host `from` had sent them after a successful handshake. */
  inject(from: Hello, to: string, bytes: Uint8Array): Promise<void>;
}

/** The options of one host in a transport test. `host` is a number from which the host's ids are derived. */
export interface TransportTestHostOptions {
  readonly host: number;
  readonly deploymentId?: number;
  readonly incarnation?: number;
  /** Lowest and highest supported version. */
  readonly wireVersions?: readonly [number, number];
  readonly listenAddress?: string;
  readonly limits?: Partial<TransportLimits>;
}

/** A started host in a transport test: its transport, its identity, and the recorder of what it receives. */
export interface TransportTestHost {
  readonly transport: TestedTransport;
  readonly recorder: RecordingTransportHandler;
  readonly hello: Hello;
  readonly hostId: string;
  readonly address: string;
}

/** The hosts of one test. They are closed at its end. */
export class TransportTestCluster {
  readonly harness: TransportHarness;
  readonly addressBook = new MemoryAddressBook();
  readonly #transports: Transport[] = [];

  constructor(harness: TransportHarness) {
    this.harness = harness;
  }

  async host(options: TransportTestHostOptions): Promise<TransportTestHost> {
    const [wireVersionMin, wireVersionMax] = options.wireVersions ?? [2, 2];
    const digits = String(options.host).padStart(12, "0");
    const local = {
      wireVersionMin,
      wireVersionMax,
      deploymentId: options.deploymentId ?? 77,
      hostId: `00000000-0000-4000-8000-${digits}`,
      dataSetId: `11111111-0000-4000-8000-${digits}`,
      incarnation: { counter: options.incarnation ?? 1, nonce: "00112233445566ff" },
      recoveredWalSequence: 40 + options.host,
    };
    const transport = this.harness.create({
      listenAddress: options.listenAddress ?? "127.0.0.1:0",
      hello: () => local,
      addressBook: this.addressBook,
      durableSequence: () => 1000 + options.host,
      ...(options.limits === undefined ? {} : { limits: options.limits }),
    });
    this.#transports.push(transport);
    const recorder = new RecordingTransportHandler();
    const { raftAddress } = await transport.start(recorder);
    this.addressBook.addresses.set(local.hostId, raftAddress);
    return { transport, recorder, hello: { ...local, raftAddress }, hostId: local.hostId, address: raftAddress };
  }

  /** Starts the hosts 1 and 2 with default options. */
  async twoHosts(): Promise<[TransportTestHost, TransportTestHost]> {
    return [await this.host({ host: 1 }), await this.host({ host: 2 })];
  }

  send(from: TransportTestHost, target: string, ...messages: WireMessage[]): void {
    for (const message of messages) from.transport.send(target, message);
    from.transport.flush();
  }

  delay(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.harness.env.timers.after(ms, resolve);
      // Env timers do not keep the process alive, so a real interval keeps it alive until the delay is over.
      const keep = setInterval(() => {}, 1000);
      this.harness.env.timers.after(ms, () => clearInterval(keep));
    });
  }

  /** Sends repeatedly, like a replica, until the condition holds. */
  async sendUntil(from: TransportTestHost, target: string, met: () => boolean): Promise<void> {
    while (!met()) {
      this.send(from, target, numberedMessage(1));
      await this.delay(20);
    }
  }

  async close(): Promise<void> {
    for (const transport of this.#transports) await transport.close();
  }
}

/** A function that registers a test. The test's body gets a new cluster. */
export type ClusterTestRegistrar = (name: string, body: (cluster: TransportTestCluster) => Promise<void>) => void;
