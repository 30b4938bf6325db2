/** Gives the links between network namespaces a round trip, a rate and a loss: with netem, or else with switch.py. */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { type Cleanup, command } from "../cleanup.js";
import { ROOT } from "../end-to-end.js";

/** Rate and loss hold for each direction. */
export interface Link {
  readonly roundTripMs: number;
  /** Default: no limit. */
  readonly megabits?: number;
  readonly lossPercent?: number;
}

export interface Port {
  readonly address: string;
  /** The device that has the address, and the flags with which `tc` enters its namespace. */
  readonly device: string;
  readonly namespace: readonly string[];
  /** The other end of its veth pair. The bridge has none until the switch needs it. */
  readonly outside: string;
}

/** Sets one direction of a link. */
export type Shaper = (from: Port, to: Port, link: Link) => Promise<void>;

/** A line with a rate drops the packets that would wait longer, like the buffer of a router. */
const QUEUE_MS = 200;
const PACKET_BITS = 12_000;

/** Undefined if the kernel lacks netem, or the classes and filters that give each destination its own. */
export function netemShaper(bridge: Port, hosts: readonly Port[]): Shaper | undefined {
  const ports = [bridge, ...hosts];
  const tc = ({ namespace, device }: Port, verb: string, rest: string): string =>
    command("tc", ...namespace, ...`${verb} dev ${device} ${rest}`.split(" "));
  const classOf = (to: Port): string => `1:${ports.indexOf(to) + 1}`;
  try {
    for (const from of ports) {
      tc(from, "qdisc add", "root handle 1: htb");
      for (const to of ports) {
        tc(from, "class add", `parent 1: classid ${classOf(to)} htb rate 30gbit burst 4m cburst 4m quantum 65536`);
        tc(from, "qdisc add", `parent ${classOf(to)} netem`);
        tc(from, "filter add", `parent 1: protocol ip u32 match ip dst ${to.address} flowid ${classOf(to)}`);
      }
    }
  } catch {
    return undefined;
  }
  return async (from, to, { roundTripMs, megabits = 30_000, lossPercent = 0 }) => {
    // The limit of netem also counts the packets that it delays.
    const limit = Math.ceil(((roundTripMs / 2 + QUEUE_MS) * megabits * 1_000) / PACKET_BITS);
    const shape = `delay ${roundTripMs / 2}ms rate ${megabits}mbit loss ${lossPercent}% limit ${limit}`;
    tc(from, "qdisc replace", `parent ${classOf(to)} netem ${shape}`);
  };
}

/** Moves the hosts from the bridge to a switch, and connects the bridge to the switch, too. */
export function switchShaper(cleanup: Cleanup, bridge: Port, hosts: readonly Port[]): Shaper {
  const uplink = `${bridge.device}up`;
  command("ip", "link", "add", bridge.outside, "type", "veth", "peer", "name", uplink);
  cleanup.add(() => command("ip", "link", "del", uplink));
  command("ip", "link", "set", uplink, "master", bridge.device, "up");
  const devices = [bridge, ...hosts].map(({ outside }) => outside);
  // With ARP, the kernel would offer the bridge's address on each port, past the switch.
  for (const device of devices) command("ip", "link", "set", device, "nomaster", "arp", "off", "up");
  // A switch that waits for a core would add to the delay.
  const words = ["-n", "-10", "python3", join(ROOT, "test/kit/network/switch.py"), ...devices];
  const child = spawn("nice", words, { stdio: ["pipe", "pipe", "inherit"] });
  cleanup.add(() => child.kill("SIGKILL"));
  const echoes = createInterface(child.stdout)[Symbol.asyncIterator]();
  return async (from, to, { roundTripMs, megabits = 0, lossPercent = 0 }) => {
    const numbers = [roundTripMs / 2_000, megabits * 125_000, QUEUE_MS / 1_000, lossPercent / 100];
    child.stdin.write(`${from.outside} ${to.outside} ${numbers.join(" ")}\n`);
    if ((await echoes.next()).done === true) throw new Error("the switch has ended");
  };
}
