/**
 * Hosts in separate network namespaces, joined by a bridge that this process is also on. A cut between hosts leaves
 * test clients alone; `CLIENT` names this process as one end of a cut.
 *
 * A cut is an ARP entry with a MAC address that does not exist: packets from one host to another vanish silently, in
 * that direction only. This needs no firewall and resets no connection.
 */
import { existsSync } from "node:fs";
import { type Cleanup, command } from "../cleanup.js";
import { type Link, netemShaper, type Port, type Shaper, switchShaper } from "./shapers.js";

const NOBODY = "02:00:00:00:de:ad";
/** Without an address of its own, a bridge changes it with its ports. */
const BRIDGE_MAC = "02:00:00:00:00:01";
const DEVICE = "eth0";
/** The range for network benchmarks (RFC 2544) has this many networks of 256 addresses. */
const NETWORKS = 512;

/** In place of the number of a host: this process. */
export const CLIENT = 253;

export class Namespaces {
  readonly #names: readonly string[];
  /** The first three octets. */
  readonly #net: string;
  readonly #bridge: string;
  readonly #cuts = new Set<string>();
  readonly #cleanup: Cleanup;
  readonly #client: Port;
  readonly #hosts: Port[] = [];
  #shape: Shaper | undefined;

  constructor(cleanup: Cleanup, count: number) {
    const network = claimNetwork();
    const bridge = bridgeOf(network);
    cleanup.add(() => command("ip", "link", "del", bridge));
    this.#bridge = bridge;
    this.#net = `198.${18 + (network >> 8)}.${network % 256}`;
    this.#names = Array.from({ length: count }, (_, i) => `drumline-${process.pid}-${network}-${i}`);
    this.#cleanup = cleanup;
    this.#client = { address: this.address(CLIENT), device: bridge, namespace: [], outside: `dlv${network}n${CLIENT}` };
    command("ip", "addr", "add", `${this.address(CLIENT)}/24`, "dev", bridge);
    command("ip", "link", "set", bridge, "address", BRIDGE_MAC, "up");
    for (const [i, name] of this.#names.entries()) {
      const outside = `dlv${network}n${i}`;
      this.#hosts.push({ address: this.address(i), device: DEVICE, namespace: ["-n", name], outside });
      command("ip", "netns", "add", name);
      cleanup.add(() => command("ip", "netns", "del", name));
      command("ip", "link", "add", outside, "type", "veth", "peer", "name", DEVICE, "netns", name);
      // A namespace may outlive its name for a moment, and must not keep this link.
      cleanup.add(() => command("ip", "link", "del", outside));
      command("ip", "link", "set", outside, "master", bridge, "up");
      command("ip", "-n", name, "addr", "add", `${this.address(i)}/24`, "dev", DEVICE);
      command("ip", "-n", name, "link", "set", DEVICE, "up");
      command("ip", "-n", name, "link", "set", "lo", "up");
    }
  }

  address(i: number): string {
    return `${this.#net}.${i + 1}`;
  }

  /** Command prefix that runs a program in the network namespace of host i. */
  prefix(i: number): readonly string[] {
    return ["ip", "netns", "exec", this.#name(i)];
  }

  /** Sets both directions of the link between two hosts. */
  async setLink(one: number, other: number, link: Link): Promise<void> {
    this.#shape ??= netemShaper(this.#client, this.#hosts) ?? switchShaper(this.#cleanup, this.#client, this.#hosts);
    const [from, to] = [this.#hosts[one] ?? this.#client, this.#hosts[other] ?? this.#client];
    await this.#shape(from, to, link);
    await this.#shape(to, from, link);
  }

  /** From this call on, nothing that host `from` sends to host `to` arrives. */
  cut(from: number, to: number): void {
    this.#neighbor("replace", from, to, ["lladdr", NOBODY, "nud", "permanent"]);
    this.#cuts.add(`${from} ${to}`);
  }

  /** Undoes all cuts. */
  heal(): void {
    for (const cut of this.#cuts) {
      const [from = 0, to = 0] = cut.split(" ").map(Number);
      this.#neighbor("del", from, to, []);
    }
    this.#cuts.clear();
  }

  #neighbor(verb: string, from: number, to: number, more: readonly string[]): void {
    const [namespace, device] = from === CLIENT ? [[], this.#bridge] : [["-n", this.#name(from)], DEVICE];
    command("ip", ...namespace, "neigh", verb, this.address(to), "dev", device, ...more);
  }

  #name(i: number): string {
    const name = this.#names[i];
    if (name === undefined) throw new RangeError(`no namespace ${i}`);
    return name;
  }
}

function bridgeOf(network: number): string {
  return `dlb${network}`;
}

/** Creates the bridge of a free network. The kernel gives a name only once, so tests that run in parallel never share one. */
function claimNetwork(): number {
  for (let tried = 0; ; tried++) {
    const network = (process.pid + tried) % NETWORKS;
    try {
      command("ip", "link", "add", bridgeOf(network), "type", "bridge");
      return network;
    } catch (error) {
      if (tried === NETWORKS || !existsSync(`/sys/class/net/${bridgeOf(network)}`)) throw error;
    }
  }
}
