/**
 * Access control of gRPC and HTTP.
 *
 * A server that has a certificate refuses connections without TLS. It identifies each caller by certificate or token
 * (`authorization: Bearer …`). Each service has a table of the role that each method needs. A caller without that role
 * is refused before the message is read. The handshake asks for a client certificate but does not require one, because
 * a failed handshake would not tell the caller what is missing.
 *
 * Invariant: a change of one caller's credentials takes effect on that caller's open connections, and affects no other
 * caller. Credentials change when a certificate expires, a CA or token is removed, or a token gets another role. The
 * server enforces this in three ways:
 * - It checks the caller at each call.
 * - It checks the callers of open streams regularly.
 * - It closes a connection that relies on a refused certificate, or on a certificate that is about to expire. A client
 *   that has a valid certificate reconnects automatically, and presents it in the new handshake.
 *
 * grpc-js has no public way to close one connection, so this file uses two members of grpc-js that have no public type.
 * `package.json` pins the version of grpc-js, and `revoked-access.integration.test.ts` fails if these members change.
 */
import type { IncomingMessage } from "node:http";
import type { Http2Server, Http2Session, ServerHttp2Stream } from "node:http2";
import { createServer, type Server as HttpsServer } from "node:https";
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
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
import { createOncePerMinuteLogLimiter } from "../env/log-rate-limiter.js";
import { OpError } from "../errors.js";
import { errorToGrpcStatus } from "../wire/grpc-status.js";
import { GrpcCertificates } from "./grpc-certificates.js";
import {
  type CallerIdentity,
  type Certificates,
  callerForCertificate,
  callerForToken,
  hasRemovedCa,
  isCallerRole,
  type MutualTls,
  openCertificates,
  openTokenFile,
  type Role,
  roleIncludes,
  type TlsMaterial,
  type WatchedTokenFile,
} from "./tls/index.js";
import { type ConnectionAuthState, peerCertificateIfValid, TlsConnections } from "./tls-connections.js";

type Methods = Readonly<Record<string, { readonly path: string }>>;
/** Assigns exactly one role to each method of a service. */
export type RoleTable<Service> = { readonly [K in keyof Service]: Role };

/** The certificates and the token file with which a `Guard` identifies callers. */
export interface GuardOptions {
  readonly mutualTls: MutualTls;
  readonly tokenFile?: string | undefined;
  readonly env: Pick<Env, "now" | "timers" | "logger" | "wallClockMs">;
}

/**
 * Metadata key with the name of the caller, for handlers. Hosts and masters may set it when they forward calls. For all
 * other callers the server overwrites it.
 */
export const CALLER_METADATA_KEY = "drumline-caller";
/**
 * Metadata key with the role of the caller. The server does not set this key for hosts and masters, because they may
 * make all calls. When a host forwards a call or a watch of an object, it passes on the role of the original caller.
 */
const ROLE_KEY = "drumline-role";

/**
 * Throws DL_ERR_PERMISSION_DENIED unless the caller has the role `needed`. A handler uses this function if certain
 * arguments need a higher role than the method itself. On a master, the check works only if the caller is connected to
 * that master, because a master that forwards a call does not pass on the caller's role.
 */
export function demandRole(metadata: Metadata, needed: Role, what: string): void {
  const [role] = metadata.get(ROLE_KEY).map(String);
  if (role === undefined || (isCallerRole(role) && roleIncludes(role, needed))) return;
  const [name = ""] = metadata.get(CALLER_METADATA_KEY).map(String);
  const detail = `${what} needs role ${needed}; ${decodeURIComponent(name)} has role ${role}`;
  throw new OpError("DL_ERR_PERMISSION_DENIED", detail);
}

/** Copies the caller's name and role into the metadata of a call that a host makes for this caller. */
export function copyCallerMetadata(from: Metadata, to: Metadata): void {
  for (const key of [CALLER_METADATA_KEY, ROLE_KEY]) for (const value of from.get(key)) to.add(key, value);
}

/** Interval at which open streams and the expiry of certificates are checked. */
const REVIEW_MS = 5_000;

/** The credentials of a call: a token, or the certificate of its connection. */
type Shown = { readonly token: string } | { readonly connection: ConnectionAuthState } | undefined;

/** Checks the caller of an open stream again. */
type Review = () => void;

/** An HTTP request that the guard has authorized. Call `end` when the request is finished. */
export interface AuthorizedRequest {
  readonly caller: CallerIdentity;
  end(): void;
}

/**
 * The error for a caller without valid credentials. It has its own class so that the HTTP server can distinguish this
 * case from a known caller whose role is insufficient.
 */
export class UnknownCaller extends OpError {}

/**
 * The access control of one server. It identifies each caller by certificate or token, and checks the caller's role.
 */
export class Guard {
  readonly #certificates: Certificates;
  readonly #tokens: WatchedTokenFile | undefined;
  readonly #env: GuardOptions["env"];
  readonly #unfollow: (() => void)[];
  readonly #timer: TimerHandle;
  readonly #streams = new Set<Review>();
  readonly #mayLog: (kind: string) => boolean;
  /** The open gRPC connections. */
  readonly #sessions: TlsConnections<Http2Session>;
  /** The open HTTPS connections. */
  readonly #sockets: TlsConnections<Socket>;
  #material: TlsMaterial;

  /**
   * Reads the certificate and token files. Throws DL_ERR_INVALID_CONFIG, which names the file and what is expected.
   * Close the guard together with its server.
   */
  constructor({ mutualTls, tokenFile, env }: GuardOptions) {
    // The transport on the Raft port watches the same files and logs their changes, so this instance does not log.
    this.#certificates = openCertificates(mutualTls, "host", { ...env, logger: silentLogger });
    this.#tokens = tokenFile === undefined ? undefined : openTokenFile(tokenFile, env);
    this.#env = env;
    this.#mayLog = createOncePerMinuteLogLimiter(env.now);
    this.#sessions = new TlsConnections(env);
    this.#sockets = new TlsConnections(env);
    this.#material = this.#certificates.current;
    const unfollowTokens = this.#tokens?.follow(() => this.#review());
    const unfollowCertificates = this.#certificates.follow((material) => this.#onRenewal(material));
    this.#unfollow = [unfollowCertificates, ...(unfollowTokens === undefined ? [] : [unfollowTokens])];
    this.#timer = env.timers.every(REVIEW_MS, () => this.#review());
  }

  /**
   * Why a changed token file is not in use, for example because it is invalid or cannot be read. Undefined if the
   * current content is in use. @internal
   */
  get tokenRefusal(): string | undefined {
    return this.#tokens?.refusal;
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

  /**
   * Starts tracking the connections of a gRPC server. Call this method after the server is bound. `_address` is unused,
   * but the parameter list is part of the public type, and must not change.
   */
  serves(server: Pick<Server, "drain">, _address: string): void {
    const { http2Servers } = server as unknown as { readonly http2Servers: ReadonlyMap<Http2Server, unknown> };
    for (const http2Server of http2Servers.keys()) {
      http2Server.on("session", (session) => this.#sessions.add(session, session.socket as TLSSocket));
    }
  }

  /** Returns a server that reloads its certificates when the files change. Each of its requests must pass `admit`. @internal */
  httpsServer(): HttpsServer {
    const server = createServer({ ...this.#material.pem, requestCert: true, rejectUnauthorized: false });
    this.#unfollow.push(this.#certificates.follow(({ pem }) => server.setSecureContext(pem)));
    server.prependListener("secureConnection", (socket) => this.#sockets.add(socket, socket));
    server.on("request", ({ socket }, response) => {
      if (this.#sockets.needsHandshake(socket)) response.setHeader("connection", "close");
    });
    return server;
  }

  /**
   * Authorizes an HTTP request, or throws DL_ERR_PERMISSION_DENIED. The guard then keeps checking the caller until
   * `end` is called on the result. It calls `onLost` if the caller loses the required role, or if the caller's name
   * changes. @internal
   */
  admit(
    { headers: { authorization }, socket }: IncomingMessage,
    role: Role,
    onLost: (error: OpError) => void,
  ): AuthorizedRequest {
    const shown = shownOf(authorization, this.#sockets.of(socket));
    const caller = this.#callerOf(shown);
    if (caller === undefined || !roleIncludes(caller.role, role)) throw refusalOf("this request", role, caller);
    const review: Review = () => {
      const current = this.#callerOf(shown);
      if (current === undefined || !roleIncludes(current.role, role)) onLost(refusalOf("this request", role, current));
      else if (current.name !== caller.name) onLost(callerChanged());
    };
    this.#streams.add(review);
    return { caller, end: () => void this.#streams.delete(review) };
  }

  close(): void {
    this.#timer.cancel();
    for (const unfollow of this.#unfollow) unfollow();
  }

  /**
   * Handles changed certificate files. If a CA was removed, the clients with certificates from that CA must do a new
   * handshake. They cannot avoid the certificate check in that handshake by resuming an earlier TLS session.
   */
  #onRenewal(material: TlsMaterial): void {
    const before = this.#material;
    this.#material = material;
    if (!hasRemovedCa(material, before)) return;
    this.#sessions.distrust(material);
    const sockets = this.#sockets.distrust(material);
    this.#review();
    for (const socket of sockets) socket.destroy();
  }

  #review(): void {
    for (const review of [...this.#streams]) review();
    // The close is graceful: it only prevents new calls. The connection's open calls continue. Those with a response
    // stream are still reviewed, and end if their caller's credentials no longer pass.
    for (const session of this.#sessions.keys()) if (this.#sessions.needsHandshake(session)) session.close();
  }

  #interceptor(needed: ReadonlyMap<string, Role | undefined>): ServerInterceptor {
    return (method, call) => {
      const role = needed.get(method.path);
      const refuse = (caller: CallerIdentity | undefined): void => {
        const error = refusalOf(method.path, role, caller);
        const peer = call.getPeer();
        // The key for rate-limiting the log leaves out the peer's port, which differs for each connection.
        const kind = `${peer.replace(/:\d+$/, "")} ${error.message}`;
        if (this.#mayLog(kind)) this.#env.logger.info({ peer, error: error.message }, "a call was refused");
        call.sendStatus(errorToGrpcStatus(error));
      };
      const mayCall = (caller: CallerIdentity | undefined): caller is CallerIdentity =>
        caller !== undefined && role !== undefined && roleIncludes(caller.role, role);
      let review: Review | undefined;
      let isEnded = false;
      const onCancel = (): void => {
        if (review !== undefined) this.#streams.delete(review);
      };
      const onReceiveMetadata = (metadata: Metadata, pass: (metadata: Metadata) => void): void => {
        // Only grpc-js's own call object has the HTTP/2 `stream`. `call` is that object, because no earlier interceptor
        // replaces it with a wrapper.
        const { session } = (call as unknown as { readonly stream: ServerHttp2Stream }).stream;
        const shown = shownOf(metadata.get(AUTHORIZATION)[0], session && this.#sessions.of(session));
        const caller = this.#callerOf(shown);
        if (!mayCall(caller)) {
          refuse(caller);
          return;
        }
        if (method.responseStream) {
          review = () => {
            const current = this.#callerOf(shown);
            if (current?.role === caller.role && current.name === caller.name) return;
            isEnded = true;
            onCancel();
            // Handlers and forwarded calls have copied the caller's old name and role, so the stream must end even if
            // the caller is still authorized. The client then opens a new stream.
            if (mayCall(current)) call.sendStatus(errorToGrpcStatus(callerChanged()));
            else refuse(current);
          };
          this.#streams.add(review);
        }
        metadata.remove(AUTHORIZATION);
        if (!caller.isHost) {
          metadata.set(CALLER_METADATA_KEY, encodeURIComponent(caller.name));
          metadata.set(ROLE_KEY, caller.role);
        }
        pass(metadata);
      };
      // Drop requests on a stream that has been ended. The final status may be queued behind answers that the client
      // has not read, and until the client sees that status, it can still send.
      const onReceiveMessage = (message: unknown, pass: (message: unknown) => void): void => {
        if (!isEnded) pass(message);
      };
      // grpc-js reports a cancellation at the end of every call.
      const listener = { onReceiveMetadata, onReceiveMessage, onCancel };
      return new ServerInterceptingCall(call, { start: (next) => next(listener) });
    };
  }

  #callerOf(shown: Shown): CallerIdentity | undefined {
    if (shown === undefined) return undefined;
    if ("token" in shown)
      return this.#tokens === undefined ? undefined : callerForToken(shown.token, this.#tokens.current);
    const certificate = peerCertificateIfValid(shown.connection, this.#env);
    return certificate && callerForCertificate(certificate);
  }
}

/**
 * Returns the credentials that a call presents. A token takes precedence over the connection's certificate, because the
 * certificate may belong to the caller's machine rather than to the caller.
 */
function shownOf(authorization: unknown, connection: ConnectionAuthState | undefined): Shown {
  if (connection !== undefined) connection.usesToken = authorization !== undefined;
  if (authorization !== undefined) return { token: BEARER.exec(String(authorization))?.[1] ?? "" };
  return connection && { connection };
}

/**
 * Returns the error that ends a stream whose caller's role or name has changed. Clients treat it like a lost
 * connection: they call again, and are then checked against their current role.
 */
function callerChanged(): OpError {
  return new OpError("DL_ERR_UNREACHABLE", "the stream has ended because its token has another role or name now");
}

const AUTHORIZATION = "authorization";
const BEARER = /^Bearer +(\S+)$/i;

function refusalOf(path: string, needed: Role | undefined, caller: CallerIdentity | undefined): OpError {
  const method = path.slice(path.lastIndexOf("/") + 1);
  const who =
    caller === undefined
      ? "the caller presented neither a valid certificate with a role nor a known token"
      : `${caller.name} has role ${caller.role}`;
  const Refused = caller === undefined ? UnknownCaller : OpError;
  return new Refused("DL_ERR_PERMISSION_DENIED", `${method} needs role ${needed ?? "of nobody"}; ${who}`);
}
