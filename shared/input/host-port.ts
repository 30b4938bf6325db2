/**
 * Network addresses in the form `host:port`, with IPv6 as `[::1]:7500`. Functions return undefined for invalid text, so
 * that callers choose the error message.
 */

export interface HostPort {
  /** A host name or IP address. An IPv6 address has no brackets here. */
  readonly host: string;
  /** 0 if any free port may be used. */
  readonly port: number;
}

const FORM = /^(\[[0-9a-fA-F:.%]{2,64}\]|[^:\s[\]/@]{1,253}):([0-9]{1,5})$/;

export function parseHostPort(text: string): HostPort | undefined {
  const [, host, digits] = FORM.exec(text) ?? [];
  const port = Number(digits);
  if (host === undefined || port > 65_535) return undefined;
  return { host: host.startsWith("[") ? host.slice(1, -1) : host, port };
}

/** The fields of a host from which `machineOf` derives the name of its machine. */
export interface HostLocation {
  readonly raftAddress?: string | null | undefined;
  readonly labels?: Readonly<Record<string, string>> | null | undefined;
}

/**
 * Returns the name of the machine that a host runs on: its label `machine`, or else the host name in its Raft address.
 */
export function machineOf({ labels, raftAddress }: HostLocation): string {
  return labels?.["machine"] || (parseHostPort(raftAddress ?? "")?.host ?? "");
}

const SOCKET = "unix:";

/** The address of a gRPC API on the Unix socket with this absolute path. */
export function unixSocketAddress(path: string): string {
  return `${SOCKET}${path}`;
}

/** True for the address of a Unix socket, `unix:/path`. */
export function isUnixSocketAddress(text: string): boolean {
  return typeof text === "string" && text.startsWith(`${SOCKET}/`);
}

/** True for a valid address of a gRPC API: `host:port` or a Unix socket. */
export function isApiAddress(text: string): boolean {
  return isUnixSocketAddress(text) || parseHostPort(text) !== undefined;
}

/** Joins a host and a port. IPv6 gets its brackets. */
export function formatHostPort(host: string, port: number | string): string {
  return `${host.includes(":") ? `[${host}]` : host}:${port}`;
}

/** True for loopback names and addresses: `localhost`, `::1` and `127.x.x.x`. */
export function isLoopback(host: string): boolean {
  return /^(localhost|::1|127\.[\d.]+)$/i.test(host);
}

/** Splits a string at its commas. Ignores one comma at the end. */
export function splitCommaList(text: string): string[] {
  const parts = text.split(",").map((part) => part.trim());
  if (parts.at(-1) === "") parts.pop();
  return parts;
}

/**
 * Parses the masters' addresses from a setting, which is a string or a list. A bare port means this machine. Returns
 * undefined if there is no address, or if any address is invalid.
 */
export function parseMasterList(value: unknown): readonly string[] | undefined {
  const items = Array.isArray(value) ? value : splitCommaList(String(value ?? ""));
  const addresses = items.map((item) => {
    const text = String(item).trim();
    return /^\d+$/.test(text) ? `127.0.0.1:${text}` : text;
  });
  return addresses.length > 0 && addresses.every((a) => parseHostPort(a) !== undefined) ? addresses : undefined;
}

/**
 * Returns `address` with the port of `bound`. Use it to announce the port that the operating system chose when the
 * socket was bound.
 */
export function withPortOf(address: string, bound: string): string {
  return address.slice(0, address.lastIndexOf(":")) + bound.slice(bound.lastIndexOf(":"));
}

/** Adds `offset` to the port. */
export function withPortOffset(address: string, offset: number): string {
  const colon = address.lastIndexOf(":");
  return `${address.slice(0, colon)}:${Number(address.slice(colon + 1)) + offset}`;
}
