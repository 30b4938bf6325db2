/**
 * Parses the address of a broker, and checks whether a broker answers there. The NATS bus checks before each connection
 * attempt, and then connects to the IP address that has answered. The `nats` client alone is not sufficient:
 *
 * - After a timeout, the `nats` client leaves its socket open. If the broker only hangs, these sockets connect later,
 *   one per attempt, and keep the process alive. This check always destroys its socket.
 * - The `nats` client resolves names with DNS servers only, without a time limit, and ignores /etc/hosts. This check
 *   uses the system's resolver.
 *
 * NATS logs an error if a client hangs up before a TLS handshake that the server expects, so the check completes that
 * handshake.
 */
import { readFileSync } from "node:fs";
import { connect, isIP, type Socket } from "node:net";
import { checkServerIdentity, connect as connectTls, type PeerCertificate } from "node:tls";
import type { Timers } from "../env/env.js";
import { errorText, OpError } from "../errors.js";
import { isLoopback } from "../input/host-port.js";

/** The parsed address of a NATS server (see `parseNatsServerAddress`). */
export interface NatsServerAddress {
  readonly host: string;
  readonly port: number;
  /** Credentials in the address; empty if there are none. */
  readonly user: string;
  readonly pass: string;
  readonly tls: boolean;
}

const DEFAULT_PORT = 4222;
const GREETING = "INFO ";
/** Maximum size of a server's INFO greeting. It is enough for a server that lists its whole cluster. */
const GREETING_BYTES_MAX = 64 * 1024;

/** Parses `host`, `host:port`, `nats://user:pass@host:port`, `nats://token@host` or `tls://…`. Throws DL_ERR_INVALID_ADDRESS. */
export function parseNatsServerAddress(text: string): NatsServerAddress {
  const withScheme = text.includes("://") ? text : `nats://${text}`;
  let url: URL;
  try {
    url = new URL(withScheme);
  } catch {
    throw invalidAddress(text);
  }
  if ((url.protocol !== "nats:" && url.protocol !== "tls:") || url.hostname === "") throw invalidAddress(text);
  return {
    host: url.hostname.replace(/^\[(.*)\]$/, "$1"),
    port: url.port === "" ? DEFAULT_PORT : Number(url.port),
    user: decode(url.username, text),
    pass: decode(url.password, text),
    tls: url.protocol === "tls:",
  };
}

/** Returns `host:port` without credentials, for messages and for the client. */
export function formatNatsHostPort(server: NatsServerAddress): string {
  return `${server.host.includes(":") ? `[${server.host}]` : server.host}:${server.port}`;
}

/**
 * Returns the server's address without credentials, or undefined if it is invalid. `machine` is the name of the machine
 * on which this address is configured. If `machine` is given, it replaces a loopback host name, so that
 * `localhost:4222` becomes `nats://MACHINE:4222`.
 */
export function natsUrlWithoutCredentials(text: string, machine?: string): string | undefined {
  try {
    const server = parseNatsServerAddress(text);
    const host = machine !== undefined && isLoopback(server.host) ? machine : server.host;
    return `${server.tls ? "tls" : "nats"}://${formatNatsHostPort({ ...server, host })}`;
  } catch {
    return undefined;
  }
}

/** Options for node:tls that check the server's certificate. */
export interface TlsServerIdentityOptions {
  readonly servername?: string;
  readonly checkServerIdentity: (name: string, certificate: PeerCertificate) => Error | undefined;
}

/**
 * Returns TLS options that require the server's certificate to contain `host`. For loopback addresses, a certificate
 * for `localhost` is accepted too.
 *
 * Node's default check is wrong if `host` is an IP address. An IP address cannot be a TLS server name (RFC 6066), so
 * Node has no name to check, and falls back to `localhost`.
 */
export function serverIdentityOptions({ host }: Pick<NatsServerAddress, "host">): TlsServerIdentityOptions {
  const check = (_: string, certificate: PeerCertificate): Error | undefined => {
    const error = checkServerIdentity(host, certificate);
    if (error === undefined || !isLoopback(host)) return error;
    return checkServerIdentity("localhost", certificate) === undefined ? undefined : error;
  };
  return { ...(isIP(host) === 0 ? { servername: host } : {}), checkServerIdentity: check };
}

/** The options of `probeNatsServer`, which checks whether a NATS server answers at an address. */
export interface NatsProbeOptions {
  readonly timers: Timers;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  /**
   * True to wait for the server's INFO greeting. False if TLS starts before the greeting, in which case the probe does
   * the TLS handshake instead.
   */
  readonly greeting: boolean;
  /** The client's certificate, for servers that ask for one. */
  readonly tls?: { readonly certFile?: string; readonly keyFile?: string } | undefined;
}

/** What `probeNatsServer` has learned about a NATS server that answered. */
export interface NatsProbeResult {
  /** The IP address that has answered. The server's name may resolve to several addresses. */
  readonly address: string;
  /** True if the server offers or requires TLS. */
  readonly offersTls: boolean;
}

/** Resolves when a broker sends its greeting. Rejects with DL_ERR_UNREACHABLE or DL_ERR_CANCELED. */
export function probeNatsServer(server: NatsServerAddress, options: NatsProbeOptions): Promise<NatsProbeResult> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host: server.host, port: server.port });
    // Set once the server has sent its greeting or finished the TLS handshake. After that, a failure no longer makes
    // the server count as unreachable.
    let answer: NatsProbeResult | undefined;
    const answered = (offersTls: boolean, expectsTls: boolean): void => {
      const result = { address: socket.remoteAddress ?? server.host, offersTls };
      socket.removeAllListeners("data");
      if (options.greeting) answer = result;
      const secure = expectsTls ? shakeHandsAndClose(socket, server, options) : undefined;
      if (secure === undefined) done(result);
      secure?.on("error", () => done(result)).on("close", () => done(result));
      secure?.on("secureConnect", () => {
        answer = result;
      });
    };
    const done = (result: NatsProbeResult | OpError): void => {
      timer.cancel();
      options.signal.removeEventListener("abort", onAbort);
      socket.removeAllListeners();
      // A socket may still emit errors while it is being destroyed.
      socket.on("error", () => {});
      socket.destroy();
      if (result instanceof OpError) reject(result);
      else resolve(result);
    };
    const unreachable = (why: string): void =>
      done(answer ?? new OpError("DL_ERR_UNREACHABLE", `${formatNatsHostPort(server)}: ${why}`));
    const onAbort = (): void => done(new OpError("DL_ERR_CANCELED", `connecting to ${formatNatsHostPort(server)}`));
    const timer = options.timers.after(options.timeoutMs, () => unreachable(`no answer in ${options.timeoutMs} ms`));
    let greeting = "";
    socket.on("error", (error) => {
      // If a name has several addresses, Node reports an AggregateError with an empty message.
      unreachable((error instanceof AggregateError ? error.errors : [error]).map(errorText).join(", "));
    });
    socket.on("close", () => unreachable("closed the connection"));
    socket.on("connect", () => {
      if (!options.greeting) answered(true, true);
    });
    socket.on("data", (chunk) => {
      greeting += chunk.toString("latin1");
      const isGreeting = GREETING.startsWith(greeting.slice(0, GREETING.length));
      if (!isGreeting || greeting.length > GREETING_BYTES_MAX) unreachable("is not a NATS server");
      else if (greeting.includes("\n"))
        answered(/"tls_(required|available)":\s*true/.test(greeting), /"tls_required":\s*true/.test(greeting));
    });
    if (options.signal.aborted) onAbort();
    else options.signal.addEventListener("abort", onAbort, { once: true });
  });
}

/**
 * Completes a TLS handshake on `socket` and closes the connection. No data is sent, so the server need not be verified.
 * Returns undefined if the certificate files are unusable; the real connection will report that problem, and any TLS
 * error. Destroying `socket` also ends the TLS connection.
 */
function shakeHandsAndClose(socket: Socket, server: NatsServerAddress, { tls }: NatsProbeOptions): Socket | undefined {
  const read = (file: string | undefined): Buffer | undefined => (file === undefined ? undefined : readFileSync(file));
  try {
    const own = { cert: read(tls?.certFile), key: read(tls?.keyFile) };
    const secure = connectTls({ socket, ...serverIdentityOptions(server), ...own, rejectUnauthorized: false });
    // `resume` discards the input. Closing with unread input would reset the connection, perhaps before the server has
    // finished its handshake.
    return secure.on("secureConnect", () => secure.end()).resume();
  } catch {
    return undefined;
  }
}

function decode(part: string, text: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    throw invalidAddress(text);
  }
}

function invalidAddress(text: string): OpError {
  const shown = text.replace(/^(\w+:\/\/)?.*@/s, "$1***@");
  return new OpError("DL_ERR_INVALID_ADDRESS", `${JSON.stringify(shown)}, expected nats://host:port`);
}
