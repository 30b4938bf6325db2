/** Provides certificates to grpc-js, so that new connections always use the current files. */
import type { experimental } from "@grpc/grpc-js";
import type { Certificates, TlsMaterial } from "./tls/index.js";

type Provider = experimental.CertificateProvider;
type CaListener = Parameters<Provider["addCaCertificateListener"]>[0];
type IdentityListener = Parameters<Provider["addIdentityCertificateListener"]>[0];

/** A certificate provider for grpc-js. It watches the certificate files as long as a server or connection uses them. */
export class GrpcCertificates implements Provider {
  readonly #certificates: Certificates;
  readonly #ends = new Map<object, () => void>();

  constructor(certificates: Certificates) {
    this.#certificates = certificates;
  }

  addCaCertificateListener(listener: CaListener): void {
    this.#add(listener, ({ pem }) => listener({ caCertificate: pem.ca }));
  }

  removeCaCertificateListener(listener: CaListener): void {
    this.#remove(listener);
  }

  addIdentityCertificateListener(listener: IdentityListener): void {
    this.#add(listener, ({ pem: { cert, key } }) => {
      listener(cert === undefined || key === undefined ? null : { certificate: cert, privateKey: key });
    });
  }

  removeIdentityCertificateListener(listener: IdentityListener): void {
    this.#remove(listener);
  }

  #add(key: object, tell: (material: TlsMaterial) => void): void {
    this.#ends.set(key, this.#certificates.follow(tell));
    // Must be asynchronous: grpc-js ignores certificates that it receives before `add…Listener` has returned.
    queueMicrotask(() => tell(this.#certificates.current));
  }

  #remove(key: object): void {
    this.#ends.get(key)?.();
    this.#ends.delete(key);
  }
}
