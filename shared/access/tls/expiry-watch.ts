/** Tracks when the certificate of this process and its CA expire, for reports and for a metric. */
import { type Env, silentLogger } from "../../env/env.js";
import type { CertificateExpiry } from "../../types/host-report.js";
import { type Certificates, openCertificates } from "./certificates.js";
import type { CertificateFiles } from "./material.js";
import type { FileWatchEnv } from "./watched-files.js";

const METRIC = "drumline_certificate_expiry_timestamp_seconds";
const HELP = 'When the certificate of this process (certificate="own") or its CA (certificate="ca") expires';

/** Tracks the expiry times of this process's certificate and of its CA, and updates them after a renewal. */
export class ExpiryWatch {
  readonly #certificates: Certificates;
  readonly close: () => void;

  /** Starts watching the certificate files. Throws DL_ERR_INVALID_CONFIG if they cannot be used. */
  constructor(files: CertificateFiles, env: FileWatchEnv & Pick<Env, "metrics">) {
    // The Raft transport watches the same files and logs their problems, so this instance does not log.
    this.#certificates = openCertificates(files, "host", { ...env, logger: silentLogger });
    const publish = (): void => {
      const { expiresAtMs, caExpiresAtMs } = this.current;
      env.metrics.gauge(METRIC, HELP, { certificate: "own" }).set(expiresAtMs / 1000);
      env.metrics.gauge(METRIC, HELP, { certificate: "ca" }).set(caExpiresAtMs / 1000);
    };
    publish();
    this.close = this.#certificates.follow(publish);
  }

  /** Why the changed certificate files were rejected. Undefined if they are in use. */
  get refusal(): string | undefined {
    return this.#certificates.refusal;
  }

  get current(): CertificateExpiry {
    const { expiresAtMs, caExpiresAtMs } = this.#certificates.current;
    return { expiresAtMs, caExpiresAtMs };
  }
}
