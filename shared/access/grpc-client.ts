/**
 * The gRPC client for one address.
 *
 * The client opens its sockets itself, so that it can time them out and destroy them. On its own, grpc-js never
 * abandons a connection attempt that gets no answer, even when the channel is closed. That would cause three problems:
 * - If the server's machine has vanished, the attempt would keep a finished program alive until the kernel gives up,
 *   which takes two minutes.
 * - If the server's machine freezes in the TLS handshake, the attempt would keep the program alive forever.
 * - Reconnecting after a long outage would be slow, because the kernel's retries back off to one per minute.
 *
 * The sockets also show whether bytes are being transferred, even before a whole message has arrived. This
 * distinguishes a slow link from a dead link.
 *
 * When the client's certificate is replaced, later calls get a new connection, which presents the new certificate.
 *
 * This file uses members of grpc-js and of Node's sockets that have no public type. `package.json` pins the version of
 * grpc-js, and `grpc-client.integration.test.ts` fails if these members change.
 */
import type { ClientHttp2Session } from "node:http2";
import { connect, type NetConnectOpts, type Socket } from "node:net";
import {
  type ChannelOptions,
  Client,
  connectivityState,
  InterceptingCall,
  type Interceptor,
  status,
} from "@grpc/grpc-js";
import { OpError } from "../errors.js";
import { GRPC_CHANNEL_OPTIONS } from "../wire/channel.js";
import { errorToGrpcStatus } from "../wire/grpc-status.js";
import type { Access } from "./access.js";
import { keepPingsWorkingWhileClosing, type PingableSession } from "./closing-session.js";
import type { DeploymentPin } from "./deployment-guard.js";
import type { Certificates, TlsMaterial } from "./tls/index.js";

const CONNECT_MS = 10_000;
/** A channel that cannot connect stops trying after it has not been used for this long. See `idleWhenUnused`. */
const UNUSED_MS = 3_000;
/**
 * The minimum number of bytes that must be transferred between two polls to count as traffic. The threshold is above
 * zero because a proxy keeps sending small ping and settings frames even if the host behind it is dead.
 */
const MOVED_BYTES_MIN = 1024;
/** How often the socket counters are polled while a keepalive waits for its answer. */
const POLL_MS = 1_000;

/** The counters of a socket's handle. `writeQueueSize` is the part of `bytesWritten` that the kernel has not taken. */
interface Counters {
  readonly bytesRead: number;
  readonly bytesWritten: number;
  readonly writeQueueSize: number;
}

const UNUSED: Counters = { bytesRead: 0, bytesWritten: 0, writeQueueSize: 0 };

interface Transport {
  readonly session: ClientHttp2Session;
  /** The timer that closes the connection if the ping in flight gets no answer. */
  readonly keepaliveTimer: NodeJS.Timeout | null;
  /** Makes the channel use another connection for later calls, as after a GOAWAY of the server. */
  reportDisconnectToOwner(tooManyPings: boolean): void;
}

interface Connector {
  tcpConnect(address: NetConnectOpts, options: ChannelOptions): Promise<Socket>;
  createSession(...parts: unknown[]): Promise<Transport>;
}

interface SubchannelPool {
  getOrCreateSubchannel(...parts: unknown[]): { readonly connector: Connector };
}

interface InternalChannel {
  readonly subchannelPool: SubchannelPool;
  readonly callCount: number;
  /** `Date.now()` at the last call or request to connect. */
  readonly lastActivityTimestamp: number;
  /** Stops connecting and resolving the name, until the next call. */
  enterIdle(): void;
}

/** A grpc-js client for one address. It adds a connect timeout, and detects whether data still moves on its sockets. */
export class GrpcClient extends Client {
  /** The open sockets, with their counters at the last poll. */
  readonly #sockets = new Map<Socket, Counters>();
  #movedBytes = 0;
  #isDestroyed = false;

  /** The client does not connect until its first call, or until its channel is asked to connect. */
  constructor(address: string, access: Access, pin?: DeploymentPin) {
    const { credentials, options: own, identity } = access.channel(address);
    const interceptors = identity === undefined ? [] : [reopenAfterRenewal(identity)];
    if (pin !== undefined) interceptors.push(pin.interceptor);
    super(address, credentials, { ...GRPC_CHANNEL_OPTIONS, ...own, interceptors });
    const pool = this.#internal.subchannelPool;
    const create = pool.getOrCreateSubchannel.bind(pool);
    pool.getOrCreateSubchannel = (...parts) => {
      const subchannel = create(...parts);
      const { connector } = subchannel;
      const { tcpConnect, createSession } = Object.getPrototypeOf(connector) as Connector;
      connector.tcpConnect = (target, options) =>
        "grpc.http_connect_target" in options ? tcpConnect.call(connector, target, options) : this.#connect(target);
      connector.createSession = async (...given) => {
        const transport = await createSession.apply(connector, given);
        keepPingsWorkingWhileClosing(transport.session);
        if (identity !== undefined) leaveAtRenewal(transport, identity);
        return this.#keepWhileMoving(transport);
      };
      return subchannel;
    };
  }

  get #internal(): InternalChannel {
    return (this.getChannel() as unknown as { internalChannel: InternalChannel }).internalChannel;
  }

  /**
   * From now on, a channel that cannot connect stops dialling when nobody uses it, and the next call connects again.
   * Without this, grpc-js would keep dialling twice a second, even if the host has left the deployment.
   */
  idleWhenUnused(): void {
    const [channel, internal] = [this.getChannel(), this.#internal];
    const state = channel.getConnectivityState(false);
    if (state === connectivityState.SHUTDOWN) return;
    const check = (): void => {
      if (internal.callCount === 0 && Date.now() - internal.lastActivityTimestamp >= UNUSED_MS) internal.enterIdle();
    };
    const timer = state === connectivityState.TRANSIENT_FAILURE ? setInterval(check, UNUSED_MS / 3).unref() : undefined;
    channel.watchConnectivityState(state, Number.POSITIVE_INFINITY, () => {
      clearInterval(timer);
      this.idleWhenUnused();
    });
  }

  get isConnected(): boolean {
    return this.getChannel().getConnectivityState(false) === connectivityState.READY;
  }

  /** Returns a function that reports whether the peer has sent or accepted data since that function was last called. */
  watchLine(): () => boolean {
    let before = this.#countMoved();
    return () => {
      const moved = this.#countMoved() - before;
      before += moved;
      return moved >= MOVED_BYTES_MIN;
    };
  }

  #countMoved(): number {
    for (const [socket, last] of this.#sockets) {
      const { bytesRead, bytesWritten, writeQueueSize }: Counters = Reflect.get(socket, "_handle") ?? last;
      this.#movedBytes += bytesRead - last.bytesRead;
      // Count written bytes only if the kernel's send buffer was full at the last poll. While that buffer has free
      // space, the kernel accepts data even for a dead peer. Once it is full, the kernel accepts more only when the
      // peer acknowledges data, which proves that the peer is alive.
      if (last.writeQueueSize > 0)
        this.#movedBytes += bytesWritten - writeQueueSize - (last.bytesWritten - last.writeQueueSize);
      this.#sockets.set(socket, { bytesRead, bytesWritten, writeQueueSize });
    }
    return this.#movedBytes;
  }

  /**
   * Extends the keepalive timeout for as long as data is being transferred. A ping and its answer wait behind the data
   * that was written before them, so on a slow link they can be late although the peer is alive.
   */
  #keepWhileMoving(transport: Transport): Transport {
    const session: PingableSession = transport.session;
    const ping = session.ping.bind(session);
    let polls: NodeJS.Timeout | undefined;
    session.ping = (done) => {
      const hasMoved = this.watchLine();
      polls = setInterval(() => hasMoved() && transport.keepaliveTimer?.refresh(), POLL_MS).unref();
      return ping((error) => {
        clearInterval(polls);
        done(error);
      });
    };
    transport.session.once("close", () => clearInterval(polls));
    return transport;
  }

  /** Lets open calls finish, and gives up a connection that is not established yet. */
  override close(): void {
    if (this.isConnected) super.close();
    else this.destroy();
  }

  /** Closes without waiting for the other side. */
  destroy(): void {
    super.close();
    this.#isDestroyed = true;
    for (const socket of this.#sockets.keys()) socket.destroy();
  }

  #connect(address: NetConnectOpts): Promise<Socket> {
    return new Promise((resolve, reject) => {
      if (this.#isDestroyed) throw new Error("the channel is closed");
      const socket = connect({ ...address, timeout: CONNECT_MS });
      const giveUp = (): void => void socket.destroy(new Error(`no answer within ${CONNECT_MS} ms`));
      this.#sockets.set(socket, UNUSED);
      socket.once("timeout", giveUp).once("error", reject);
      socket.once("connect", () => resolve(socket.setTimeout(0).off("timeout", giveUp)));
      socket.once("close", () => {
        this.#sockets.delete(socket);
        reject(new Error("the socket was closed"));
      });
    });
  }
}

function isRenewed(identity: Certificates, before: TlsMaterial): boolean {
  return identity.current !== before && String(identity.current.pem.cert) !== String(before.pem.cert);
}

/**
 * Moves later calls to a new connection when the client's certificate is replaced. The open calls continue on the old
 * connection.
 */
function leaveAtRenewal(transport: Transport, identity: Certificates): void {
  const presented = identity.current;
  const unfollow = identity.follow(() => {
    if (isRenewed(identity, presented)) transport.reportDisconnectToOwner(false);
  });
  transport.session.once("close", unfollow);
}

/**
 * Returns an interceptor that turns PERMISSION_DENIED into a lost connection (DL_ERR_UNREACHABLE) if the client's
 * certificate has been replaced since the call began.
 *
 * The server ends a stream when the certificate with which it began expires, or when that certificate's CA is removed.
 * The client's new certificate may well be valid. After a lost connection, watches and calls resume, and so get to
 * present the new certificate.
 */
function reopenAfterRenewal(identity: Certificates): Interceptor {
  return (options, nextCall) => {
    const presented = identity.current;
    return new InterceptingCall(nextCall(options), {
      start: (metadata, _listener, next) =>
        next(metadata, {
          onReceiveStatus: (ended, pass) => {
            if (ended.code !== status.PERMISSION_DENIED || !isRenewed(identity, presented)) return pass(ended);
            const detail = "the call began with this client's previous certificate, which is refused now";
            pass(errorToGrpcStatus(new OpError("DL_ERR_UNREACHABLE", detail)));
          },
        }),
    });
  };
}
