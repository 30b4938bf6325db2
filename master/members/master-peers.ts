/** Calls from the leading master to the other masters, to query their local state: backups and certificates. */
import { Access, type ClientAccess } from "../../shared/access/index.js";
import { createCallTimeLimits, HostCallSender } from "../../shared/client/hosts/call-sender.js";
import { MonitoredHostConnection } from "../../shared/client/hosts/monitored-connection.js";
import { OpError } from "../../shared/errors.js";
import type { Method } from "../../shared/wire/index.js";
import type { MasterMemberStatus } from "./master-members.js";

/**
 * Timeout of a call to another master. An admin client may be waiting for the result. This timeout is shorter than the
 * client's default timeout, so that the client still gets a reply if another master does not respond.
 */
const TIMEOUT_MS = 5_000;

/** The result of a call to another master: its reply, or an error. */
export type PeerAnswer<Reply> = { readonly master: MasterMemberStatus } & (
  | { readonly reply: Reply; readonly error?: undefined }
  | { readonly reply?: undefined; readonly error: unknown }
);

/** Makes calls from this master to the other masters, to query their local state. */
export class MasterPeers {
  /** All masters but this one. */
  readonly others: () => readonly MasterMemberStatus[];
  readonly #credentials: ClientAccess;
  readonly #links = new Map<string, HostCallSender>();
  #access: Access | undefined;
  #isClosed = false;

  constructor(others: () => readonly MasterMemberStatus[], credentials: ClientAccess) {
    this.others = others;
    this.#credentials = credentials;
  }

  /** Asks all other masters concurrently. The promises never reject. */
  askEach<Request, Reply>(
    method: Method<Request, unknown, never, Reply, false>,
    request: Request,
  ): Promise<PeerAnswer<Reply>>[] {
    return this.others().map((master) => this.ask(master, method, request));
  }

  /**
   * Calls one other master. If the leader of shard 0 cannot reach that master, the answer is an immediate error. Never
   * rejects.
   */
  async ask<Request, Reply>(
    master: MasterMemberStatus,
    method: Method<Request, unknown, never, Reply, false>,
    request: Request,
  ): Promise<PeerAnswer<Reply>> {
    const { apiAddress, reachable } = master;
    try {
      if (!reachable || this.#isClosed) throw new OpError("DL_ERR_UNREACHABLE", apiAddress);
      this.#access ??= Access.of(this.#credentials);
      const link =
        this.#links.get(apiAddress) ?? new HostCallSender(new MonitoredHostConnection(apiAddress, this.#access));
      this.#links.set(apiAddress, link);
      return { master, reply: await link.call(method, request, createCallTimeLimits(TIMEOUT_MS)) };
    } catch (error) {
      return { master, error };
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const link of this.#links.values()) link.close();
  }
}
