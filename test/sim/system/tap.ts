/**
 * Observes the bus of every process: the requests of masters, their delivery to hosts, and the results. Feeds the
 * invariants, and keeps the bytes of requests so that the nemesis can deliver them again later.
 */
import {
  deltaReportSubject,
  fullReportSubject,
  hostRequestResultSubject,
  hostRequestSubject,
  rollCallSubject,
} from "../../../shared/bus/subjects.js";
import type { HostRequest, HostResult } from "../../../shared/types/host-request.js";
import { decodeHostRequest, decodeHostResult, decodeReportReply } from "../../../shared/wire/index.js";
import type { BusTap } from "./process-bus.js";
import { DEPLOYMENT, type SimProcessName } from "./system.js";

export interface SeenRequest {
  readonly master: number;
  readonly request: HostRequest;
}

export interface SeenResult {
  readonly host: number;
  /**
   * All requests with this id that this start of the host received. There may be several, because the next leader of a
   * shard can be sent the same request.
   */
  readonly given: readonly HostRequest[];
  readonly result: HostResult;
}

export interface TapListeners {
  /** A master sends a request, by itself or in the answer to a report; called at each repetition too. */
  readonly onRequest: (seen: SeenRequest) => void;
  /** Called each time a host receives a request. */
  readonly onDelivered: (host: number, request: HostRequest) => void;
  readonly onResult: (seen: SeenResult) => void;
  /** Adds text to the trace. */
  readonly note: (text: string) => void;
}

/** Number of old requests kept for another delivery. */
const KEPT_MAX = 200;
const HOST_SUBJECT = hostRequestSubject(DEPLOYMENT, "x").slice(0, -1);
/** Subjects of reports, whose answers contain requests. */
const REPORT_SUBJECTS: readonly string[] = [fullReportSubject(DEPLOYMENT), deltaReportSubject(DEPLOYMENT)];
const RESULT_SUBJECT = hostRequestResultSubject(DEPLOYMENT);

function isRequest(subject: string): boolean {
  return subject.startsWith(HOST_SUBJECT) && subject !== rollCallSubject(DEPLOYMENT);
}

export class Tap {
  readonly #listeners: TapListeners;
  /** Subject and payload. */
  readonly sent: { readonly subject: string; readonly payload: Uint8Array }[] = [];

  constructor(listeners: TapListeners) {
    this.#listeners = listeners;
  }

  of({ kind, number }: SimProcessName): BusTap {
    return kind === "master" ? this.#ofMaster(number) : this.#ofHost(number);
  }

  #ofMaster(number: number): BusTap {
    return {
      sent: (subject, payload) => {
        if (!isRequest(subject)) return;
        const request = decodeHostRequest(payload);
        this.sent.push({ subject, payload });
        if (this.sent.length > KEPT_MAX) this.sent.splice(0, KEPT_MAX / 2);
        this.#request(number, request);
      },
      answered: (subject, payload) => {
        if (!REPORT_SUBJECTS.includes(subject)) return;
        for (const request of decodeReportReply(payload).requests) this.#request(number, request);
      },
      heard: () => {},
      gotAnswer: () => {},
    };
  }

  #request(master: number, request: HostRequest): void {
    this.#listeners.note(`master ${master} wants ${textOfRequest(request)}`);
    this.#listeners.onRequest({ master, request });
  }

  #ofHost(number: number): BusTap {
    const given = new Map<string, HostRequest[]>();
    const take = (request: HostRequest): void => {
      const { requestId } = request;
      const known = given.get(requestId) ?? [];
      if (!known.some((other) => sameFence(other, request))) given.set(requestId, [...known, request]);
      this.#listeners.onDelivered(number, request);
    };
    return {
      sent: (subject, payload) => {
        if (subject !== RESULT_SUBJECT) return;
        const result = decodeHostResult(payload);
        this.#listeners.note(`host ${number} answers ${result.requestId} ${result.code}`);
        this.#listeners.onResult({ host: number, given: given.get(result.requestId) ?? [], result });
      },
      answered: () => {},
      heard: (subject, payload) => {
        if (isRequest(subject)) take(decodeHostRequest(payload));
      },
      gotAnswer: (subject, payload) => {
        if (!REPORT_SUBJECTS.includes(subject)) return;
        for (const request of decodeReportReply(payload).requests) take(request);
      },
    };
  }
}

function sameFence({ fence: a }: HostRequest, { fence: b }: HostRequest): boolean {
  const same = a.hostId === b.hostId && a.incarnation === b.incarnation && a.dataSetId === b.dataSetId;
  return same && a.masterTerm === b.masterTerm;
}

export function textOfRequest(request: HostRequest): string {
  const { requestId, shardId, action, fence } = request;
  const cci = "configChangeIndex" in action ? ` at ${action.configChangeIndex}` : "";
  const pair = "replaces" in action && action.replaces !== undefined ? ` for ${action.replaces}` : "";
  const where = `host ${fence.hostId.slice(-2)}.${fence.incarnation}`;
  return `${requestId}: ${action.kind} ${shardId}/${action.replicaId}${pair}${cci} of ${where}, term ${fence.masterTerm}`;
}
