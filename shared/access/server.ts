/**
 * Access control of gRPC and HTTP. A server with a certificate only accepts TLS. It identifies each caller by
 * certificate or token (`authorization: Bearer …`), and refuses calls for which the caller lacks the role in the
 * service's table, before it reads the message. The handshake requests certificates without requiring them, because a
 * failed handshake would not tell the caller what is missing.
 *
 * Invariant: when a right ends (a certificate expires, a CA or token is removed), it also ends on open connections.
 * Callers are checked at each call, open streams are checked regularly, and connections are closed when their
 * certificates need a new handshake. Clients with valid certificates reconnect automatically.
 */
import type { IncomingMessage } from "node:http";
import { createServer, type Server as HttpsServer } from "node:https";
import { type PeerCertificate, TLSSocket } from "node:tls";
import {
  experimental,
  type Metadata,
  type Server,
  type ServerCredentials,
  ServerInterceptingCall,
  type ServerInterceptor,
  type ServerOptions,
} from "@grpc/grpc-js";
import { type Env, silentLogger, type TimerHandle } from "../env/env.js";
import { LogRateLimit } from "../env/log-rate-limit.js";
import { OpError } from "../errors.js";
import {
  type Caller,
  CertificateEnds,
  type Certificates,
  callerOf,
  callerWith,
  covers,
  isRole,
  isTrusted,
  type Material,
  type MutualTls,
  openCertificates,
  openTokens,
  type Role,
  type Tokens,
  trustsLess,
} from "../tls/index.js";
import { statusOf } from "../wire/grpc-status.js";
import { GrpcCertificates } from "./grpc-certificates.js";

type Methods = Readonly<Record<string, { readonly path: string }>>;
/** Assigns exactly one role to each method of a service. */
export type RoleTable<Service> = { readonly [K in keyof Service]: Role };

export interface GuardOptions {
  readonly mutualTls: MutualTls;
  readonly tokenFile?: string | undefined;
  readonly env: Pick<Env, "now" | "timers" | "logger" | "wallClockMs">;
}

/**
 * Metadata key with the name of the caller, for handlers. Hosts and masters may set it when they forward calls. For all
 * other callers the server overwrites it.
 */
export const CALLER_KEY = "drumline-caller";
/** Metadata key with the role of the caller. Hosts and masters have none, because they may make all calls. */
const ROLE_KEY = "drumline-role";

/**
 * For calls that need a higher role with certain arguments. Only works on the server that the caller is connected to,
 * because masters do not forward roles. Throws DL_ERR_PERMISSION_DENIED.
 */
export function demandRole(metadata: Metadata, needed: Role, what: string): void {
  const [role] = metadata.get(ROLE_KEY).map(String);
  if (role === undefined || (isRole(role) && covers(role, needed))) return;
  const [name = ""] = metadata.get(CALLER_KEY).map(String);
  const detail = `${what} needs role ${needed}; ${decodeURIComponent(name)} has role ${role}`;
  throw new OpError("DL_ERR_PERMISSION_DENIED", detail);
}

/** Copies the caller's name and role into the metadata of a call that a host makes for this caller. */
export function copyCaller(from: Metadata, to: Metadata): void {
  for (const key of [CALLER_KEY, ROLE_KEY]) for (const value of from.get(key)) to.add(key, value);
}

/** Interval at which open streams and the expiry of certificates are checked. */
const REVIEW_MS = 5_000;
/** How long streams on a connection that accepts no new calls may continue. They are checked individually. */
const OLD_CONNECTION_MS = 86_400_000;

/** The credentials of a call. */
type Shown = { readonly token: string } | { readonly certificate: PeerCertificate } | undefined;

/**
 * Checks the caller of an open stream again. With `changed`, also checks that one of these CAs has signed its
 * certificate.
 */
type Review = (changed?: Material) => void;

/** An HTTP request that the guard has let in. */
export interface Admission {
  readonly caller: Caller;
  end(): void;
}

/** The refusal of a caller without valid credentials, which HTTP tells apart from one whose role is too low. */
export class UnknownCaller extends OpError {}

/** Checks the callers of one server, with its certificates and tokens. */
export class Guard {
  readonly #certificates: Certificates;
  readonly #tokens: Tokens | undefined;
  readonly #env: GuardOptions["env"];
  readonly #unfollow: (() => void)[];
  readonly #timer: TimerHandle;
  readonly #streams = new Set<Review>();
  readonly #refusals: LogRateLimit;
  readonly #ends: CertificateEnds;
  #material: Material;
  #renewConnections: () => void = () => {};

  /**
   * Throws DL_ERR_INVALID_CONFIG, which names the file and what is expected. Close the guard together with its server.
   */
  constructor({ mutualTls, tokenFile, env }: GuardOptions) {
    // The transport on the Raft port watches the same files and logs their changes, so this instance does not log.
    this.#certificates = openCertificates(mutualTls, "host", { ...env, logger: silentLogger });
    this.#tokens = tokenFile === undefined ? undefined : openTokens(tokenFile, env);
    this.#env = env;
    this.#refusals = new LogRateLimit(env.now);
    this.#ends = new CertificateEnds(env);
    this.#material = this.#certificates.current;
    const unfollowTokens = this.#tokens?.follow(() => this.#review());
    const unfollowCertificates = this.#certificates.follow((material) => this.#onRenewal(material));
    this.#unfollow = [unfollowCertificates, ...(unfollowTokens === undefined ? [] : [unfollowTokens])];
    this.#timer = env.timers.every(REVIEW_MS, () => this.#review());
  }

  credentials(): ServerCredentials {
    const provider = new GrpcCertificates(this.#certificates);
    return experimental.createCertificateProviderServerCredentials(provider, provider, false);
  }

  /** Returns server options that enforce the role table. */
  serverOptions<Service extends Methods>(service: Service, roles: RoleTable<Service>): ServerOptions {
    const needed = new Map(Object.entries(service).map(([name, { path }]) => [path, roles[name]]));
    return { interceptors: [this.#interceptor(needed)] };
  }

  /** Must be called when the server is bound. `address` is its bound address. */
  serves(server: Pick<Server, "drain">, address: string): void {
    this.#renewConnections = () => server.drain(address, OLD_CONNECTION_MS);
  }

  /** Returns a server that follows the certificate files. Each of its requests must pass `admit`. @internal */
  httpsServer(): HttpsServer {
    const server = createServer({ ...this.#material.pem, requestCert: true, rejectUnauthorized: false });
    let before = this.#material;
    const unfollow = this.#certificates.follow((material) => {
      server.setSecureContext(material.pem);
      if (trustsLess(material, before)) server.closeAllConnections();
      before = material;
    });
    this.#unfollow.push(unfollow);
    this.#renewConnections = () => server.closeIdleConnections();
    return server;
  }

  /** Calls `onLost` if the caller loses the role before `end`. Throws DL_ERR_PERMISSION_DENIED. @internal */
  admit(
    { headers: { authorization }, socket }: IncomingMessage,
    role: Role,
    onLost: (error: OpError) => void,
  ): Admission {
    const certificate = socket instanceof TLSSocket && socket.authorized ? socket.getPeerCertificate() : undefined;
    // A resumed session without a certificate counts as authorized, and has an empty one.
    const shown = shownOf(authorization, certificate?.raw === undefined ? undefined : certificate);
    const caller = this.#callerOf(shown);
    if (caller === undefined || !covers(caller.role, role)) throw refusalOf("this request", role, caller);
    const review: Review = (changed) => {
      const current = this.#callerOf(shown, changed);
      if (current === undefined || !covers(current.role, role)) onLost(refusalOf("this request", role, current));
    };
    this.#streams.add(review);
    return { caller, end: () => void this.#streams.delete(review) };
  }

  close(): void {
    this.#timer.cancel();
    for (const unfollow of this.#unfollow) unfollow();
  }

  /**
   * If a CA was removed, all clients must do a new handshake, which refuses certificates of that CA. That handshake
   * cannot resume an earlier TLS session.
   */
  #onRenewal(material: Material): void {
    const before = this.#material;
    this.#material = material;
    if (!trustsLess(material, before)) return;
    // Runs after this turn of the event loop, in which the server also gets the new certificates.
    this.#env.timers.soon(this.#renewConnections);
    for (const review of [...this.#streams]) review(material);
  }

  #review(): void {
    if (this.#ends.renewalDue()) this.#renewConnections();
    for (const review of [...this.#streams]) review();
  }

  #interceptor(needed: ReadonlyMap<string, Role | undefined>): ServerInterceptor {
    return (method, call) => {
      const role = needed.get(method.path);
      const refuse = (caller: Caller | undefined): void => {
        const error = refusalOf(method.path, role, caller);
        const peer = call.getPeer();
        // Without the port, which differs for each connection.
        const kind = `${peer.replace(/:\d+$/, "")} ${error.message}`;
        if (this.#refusals.due(kind)) this.#env.logger.info({ peer, error: error.message }, "a call was refused");
        call.sendStatus(statusOf(error));
      };
      const mayCall = (caller: Caller | undefined): caller is Caller =>
        caller !== undefined && role !== undefined && covers(caller.role, role);
      let review: Review | undefined;
      const onCancel = (): void => {
        if (review !== undefined) this.#streams.delete(review);
      };
      const onReceiveMetadata = (metadata: Metadata, pass: (metadata: Metadata) => void): void => {
        const shown = shownOf(metadata.get(AUTHORIZATION)[0], call.getAuthContext().sslPeerCertificate);
        const caller = this.#callerOf(shown);
        if (!mayCall(caller)) {
          refuse(caller);
          return;
        }
        if (method.responseStream) {
          review = (changed) => {
            const current = this.#callerOf(shown, changed);
            if (mayCall(current)) return;
            onCancel();
            refuse(current);
          };
          this.#streams.add(review);
        }
        metadata.remove(AUTHORIZATION);
        if (!caller.isHost) {
          metadata.set(CALLER_KEY, encodeURIComponent(caller.name));
          metadata.set(ROLE_KEY, caller.role);
        }
        pass(metadata);
      };
      // grpc-js reports a cancellation at the end of every call.
      return new ServerInterceptingCall(call, { start: (next) => next({ onReceiveMetadata, onCancel }) });
    };
  }

  #callerOf(shown: Shown, changed?: Material): Caller | undefined {
    if (shown === undefined) return undefined;
    if ("token" in shown) return this.#tokens === undefined ? undefined : callerWith(shown.token, this.#tokens.current);
    const { certificate } = shown;
    // The handshake may be long ago, or may have resumed an old session.
    if (!this.#ends.isValid(certificate)) return undefined;
    return changed === undefined || isTrusted(certificate, changed) ? callerOf(certificate) : undefined;
  }
}

/** A token takes precedence, because the certificate may belong to the machine on which the caller works. */
function shownOf(authorization: unknown, certificate: PeerCertificate | undefined): Shown {
  if (authorization !== undefined) return { token: BEARER.exec(String(authorization))?.[1] ?? "" };
  return certificate === undefined ? undefined : { certificate };
}

const AUTHORIZATION = "authorization";
const BEARER = /^Bearer +(\S+)$/i;

function refusalOf(path: string, needed: Role | undefined, caller: Caller | undefined): OpError {
  const method = path.slice(path.lastIndexOf("/") + 1);
  const who =
    caller === undefined
      ? "the caller presented neither a valid certificate with a role nor a known token"
      : `${caller.name} has role ${caller.role}`;
  const Refused = caller === undefined ? UnknownCaller : OpError;
  return new Refused("DL_ERR_PERMISSION_DENIED", `${method} needs role ${needed ?? "of nobody"}; ${who}`);
}
