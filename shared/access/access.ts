/** Credentials of gRPC clients: a CA to verify the server, and a certificate or token to identify the caller. */

import { isIP } from "node:net";
import { checkServerIdentity } from "node:tls";
import { type ChannelCredentials, type ChannelOptions, credentials, experimental, Metadata } from "@grpc/grpc-js";
import { type ClientEnv, createPureJsEnv, REAL_CLIENT_ENV } from "../env/plain-env.js";
import { OpError } from "../errors.js";
import { invalidConfig } from "../input/arguments.js";
import { isUnixSocketAddress, parseHostPort } from "../input/host-port.js";
import { BOOLEAN, nested, OptionTable, STRING } from "../input/option-table.js";
import { GrpcCertificates } from "./grpc-certificates.js";
import type { ApiNetwork, CallsDuplex } from "./port.js";
import { type Certificates, type ClientCertificateFiles, limitingUnitOf, openCertificates } from "./tls/index.js";

/** TLS for connections to the servers of a deployment. */
export interface ClientTls extends ClientCertificateFiles {
  /** Requires the server's certificate to contain the name or address to which the client connects. Default true. */
  readonly checkHostName?: boolean;
}

/** Credentials of a client. Without `tls` the connection is not encrypted. */
export interface ClientAccess {
  /** Turns TLS on, with these certificates. */
  readonly tls?: ClientTls | undefined;
  /** Token that is sent with every call. Needs `tls`. */
  readonly token?: string | undefined;
}

/** The settings of a gRPC channel: the credentials and options with which a grpc-js Client is created. */
export interface Channel {
  readonly credentials: ChannelCredentials;
  readonly options: ChannelOptions;
  /** The client's certificate files. Set only if the client identifies itself by a certificate. @internal */
  readonly identity?: Certificates;
}

/** A host that runs in the same process as the client. */
export interface OwnHost {
  readonly address: string;
  /** Opens a stream of calls to the host without using a socket. The result behaves like a duplex call of grpc-js. */
  openCalls(metadata: Metadata): CallsDuplex;
}

/**
 * A placeholder that is sent as the TLS server name when connecting to an IP address, because TLS does not allow an
 * address there. The placeholder's value does not matter: `checkHostName` compares the certificate with the real
 * address.
 */
const NO_NAME = "address.invalid";

/** The options of a client's credentials. @internal */
export const ACCESS_OPTIONS = new OptionTable<ClientAccess>(
  {
    tls: nested<ClientTls>({ caFile: STRING, certFile: STRING, keyFile: STRING, checkHostName: BOOLEAN }),
    token: STRING,
  },
  { error: invalidConfig },
);

function isAccess(access: ClientAccess | Access): access is Access {
  return typeof Object(access).channel === "function";
}

/**
 * Returns the clock, timers and random source for a client: simulated ones if `access` belongs to a simulation, and
 * real ones otherwise.
 */
export function clientEnvOf(access: Access): ClientEnv {
  return access.network?.env ?? REAL_CLIENT_ENV;
}

/**
 * The loaded credentials of a client. The certificate files are read once for all connections, and reloaded when they
 * change.
 */
export class Access {
  readonly ownHost: OwnHost | undefined;
  /** Set only in simulations. @internal */
  readonly network?: ApiNetwork | undefined;
  readonly #certificates: Certificates | undefined;
  readonly #checkHostName: boolean;
  readonly #token: string | undefined;

  /** Throws DL_ERR_INVALID_CONFIG if the token or the certificate files cannot be used. */
  constructor(access: ClientAccess, ownHost?: OwnHost, network?: ApiNetwork) {
    ACCESS_OPTIONS.require("access", access);
    const { tls, token } = access;
    if (token !== undefined && tls === undefined) {
      throw new OpError("DL_ERR_INVALID_CONFIG", "a token needs tls: others could read it in transit");
    }
    const odd = /[^!-~]/u.exec(token ?? "")?.[0].codePointAt(0);
    if (odd !== undefined) {
      const name = `U+${odd.toString(16).toUpperCase().padStart(4, "0")}`;
      const expected = "expected printable ASCII characters without spaces: copy it again";
      throw new OpError("DL_ERR_INVALID_CONFIG", `the token holds the character ${name}, ${expected}`);
    }
    this.#certificates = tls === undefined ? undefined : openCertificates(tls, "client", createPureJsEnv());
    this.#checkHostName = tls?.checkHostName ?? true;
    this.#token = token;
    this.ownHost = ownHost;
    this.network = network;
  }

  /**
   * Returns `access` if it is an Access already, and otherwise creates one from the options. An Access from another
   * copy of this package is recognized too, because treating it as options would silently turn TLS off. @internal
   */
  static of(access: ClientAccess | Access): Access {
    return isAccess(access) ? access : new Access(access);
  }

  channel(address: string): Channel {
    const certificates = this.#certificates;
    // A Unix socket needs no TLS, because the permissions of its directory protect it.
    if (certificates === undefined || isUnixSocketAddress(address)) {
      return { credentials: credentials.createInsecure(), options: {} };
    }
    const host = parseHostPort(address)?.host ?? address;
    const provider = new GrpcCertificates(certificates);
    const identity = certificates.current.pem.cert === undefined ? null : provider;
    const secure = experimental.createCertificateProviderChannelCredentials(provider, identity, {
      checkServerIdentity: (_name, shown) => {
        if (limitingUnitOf(shown) !== undefined)
          return new Error("the server's certificate is a caller's, not a host's");
        return this.#checkHostName ? checkServerIdentity(host, shown) : undefined;
      },
    });
    const options = isIP(host) === 0 ? {} : { "grpc.ssl_target_name_override": NO_NAME };
    const isByCertificate = identity !== null && this.#token === undefined;
    return { credentials: this.#withToken(secure), options, ...(isByCertificate && { identity: certificates }) };
  }

  #withToken(secure: ChannelCredentials): ChannelCredentials {
    const token = this.#token;
    if (token === undefined) return secure;
    const shown = credentials.createFromMetadataGenerator((_call, done) => {
      const metadata = new Metadata();
      metadata.set("authorization", `Bearer ${token}`);
      done(null, metadata);
    });
    return credentials.combineChannelCredentials(secure, shown);
  }
}
