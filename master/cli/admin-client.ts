/** Client for the masters' API. All calls of a command use the same timeout and credentials. */
import type { Access } from "../../shared/access/index.js";
import { isOpError } from "../../shared/errors.js";
import { MasterCalls } from "../../shared/masters/index.js";
import { MASTER_SERVICE, type Method } from "../../shared/wire/index.js";
import { type HostNames, hasHostId, uniqueNamesOf } from "./host-names.js";

export interface AdminClientOptions {
  /** In the order in which they are tried. */
  readonly addresses: readonly string[];
  readonly timeoutMs: number;
  readonly access: Access;
  /** If given, it gets the names of the hosts as soon as an answer mentions a host, and errors use these names. */
  readonly onNames?: ((named: HostNames) => void) | undefined;
}

export class AdminClient {
  /** Credentials, also used for calls to hosts. */
  readonly access: Access;
  readonly #timeoutMs: number;
  readonly #calls: MasterCalls;
  readonly #onNames: AdminClientOptions["onNames"];
  #named: HostNames | undefined;

  constructor({ addresses, timeoutMs, access, onNames }: AdminClientOptions) {
    this.#onNames = onNames;
    this.access = access;
    this.#timeoutMs = timeoutMs;
    this.#calls = new MasterCalls(addresses, access);
  }

  async call<Sent, ReplyGot>(method: Method<Sent, unknown, never, ReplyGot, false>, request: Sent): Promise<ReplyGot> {
    try {
      const reply = await this.#calls.call(method, request, { timeoutMs: this.#timeoutMs });
      await this.#learnNames(() => JSON.stringify(reply));
      return reply;
    } catch (error) {
      if (!isOpError(error)) throw error;
      await this.#learnNames(() => error.message);
      error.message = this.#named?.(error.message) ?? error.message;
      throw error;
    }
  }

  /** Never fails: without the names a command prints ids. */
  async #learnNames(text: () => string): Promise<void> {
    if (this.#onNames === undefined || this.#named !== undefined || !hasHostId(text())) return;
    const limit = { timeoutMs: this.#timeoutMs };
    const { hosts } = await this.#calls.call(MASTER_SERVICE.listHosts, {}, limit).catch(() => ({ hosts: [] }));
    this.#named = uniqueNamesOf(hosts);
    this.#onNames(this.#named);
  }

  close(): void {
    this.#calls.close();
  }
}
