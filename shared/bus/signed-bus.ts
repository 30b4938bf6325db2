/**
 * Wraps the bus of a process that has a certificate: signs each message it sends, and verifies each one it receives.
 * There are two modes:
 *
 * - "accept": a message without a valid signature is delivered with `unverified`. An invalid signature is treated like
 *   a missing one. Refusing a message with an invalid signature would gain nothing, because a forger can simply omit
 *   the signature.
 * - "require", the default: a message without a valid signature is dropped, and a request fails if its answer has no valid
 *   signature.
 *
 * Replay protection needs no clock. Each message has a number that increases for as long as the sending process runs,
 * and the signature of an answer covers its request. A receiver that has restarted does not know the last numbers. In
 * that case the content of the messages protects against replays: a request names the incarnation of the host that it
 * is meant for, and a report carries its host's incarnation and a sequence number.
 *
 * Signatures do not distinguish hosts from masters, because the certificates of both have the role `admin` everywhere.
 */
import { createHash } from "node:crypto";
import { MessageSigner, type MutualTls, openCertificates } from "../access/tls/index.js";
import { ByteWriter } from "../codec/bytes.js";
import { type Env, silentLogger } from "../env/env.js";
import { createOncePerMinuteLogLimiter } from "../env/log-rate-limiter.js";
import { errorText, OpError } from "../errors.js";
import { appendSignature, type ControlSignature, splitOffSignature } from "../wire/signature-codec.js";
import type { Bus, BusMessage, BusStatus, BusSubscription, ControlSignatures, RequestOptions } from "./port.js";

export interface SignedBusOptions {
  readonly mutualTls: MutualTls;
  readonly signatures: ControlSignatures;
  readonly env: Env;
  /** Called for each dropped message. Returns the name of its alleged sender for the log, or "". */
  readonly onRefused?: (message: BusMessage) => string;
}

/** The data that a signature covers in addition to the message. */
interface Context {
  readonly kind: typeof MESSAGE | typeof ANSWER;
  /** For an answer: the subject of the request. */
  readonly subject: string;
  /** For an answer: the signed bytes of the request (see `signedText`), as the responder received them. */
  readonly request: Uint8Array;
}

type Mark = Pick<ControlSignature, "sender" | "number">;

interface Verified {
  /** The message without its signature. */
  readonly message: Uint8Array;
  readonly mark: Mark | undefined;
  readonly text: Uint8Array;
  /** Why the signature is not valid; "" if it is. */
  readonly why: string;
}

const PURPOSE = "drumline control message";
const MESSAGE = 1;
const ANSWER = 2;
const NONE = new Uint8Array(0);
const UNSIGNED = "no signature";
const REMEDY = "give its sender a host's certificate (tlsCert, tlsKey, tlsCa), or set controlSignatures to accept";
/**
 * Each subscription remembers the last message number of at most this many senders. Each incarnation of a process
 * counts as a sender.
 */
const SENDERS_MAX = 16_384;

/**
 * Wraps `bus` so that it signs and verifies messages. Without `mutualTls`, returns `bus` unchanged. Throws
 * DL_ERR_INVALID_CONFIG if the certificate files cannot be used.
 */
export function withMessageSigning(
  bus: Bus,
  options: Omit<SignedBusOptions, "mutualTls" | "signatures"> & {
    readonly mutualTls: MutualTls | undefined;
    readonly signatures: ControlSignatures | undefined;
  },
): Bus {
  const { mutualTls, signatures = "require" } = options;
  return mutualTls === undefined ? bus : new SignedBus(bus, { ...options, mutualTls, signatures });
}

class SignedBus implements Bus {
  readonly #bus: Bus;
  readonly #options: SignedBusOptions;
  readonly #keys: MessageSigner;
  readonly #sender: Uint8Array;
  readonly #mayLog: (kind: string) => boolean;
  readonly #subscriptions = new Set<BusSubscription>();
  #number = 0;

  constructor(bus: Bus, options: SignedBusOptions) {
    const { env, mutualTls } = options;
    this.#bus = bus;
    this.#options = options;
    // The transport watches the same files and logs their renewal and expiry, so this instance does not log.
    const certificates = openCertificates(mutualTls, "host", { ...env, logger: silentLogger });
    this.#keys = new MessageSigner(certificates, env);
    this.#sender = Buffer.from(env.random.hex(8), "hex");
    this.#mayLog = createOncePerMinuteLogLimiter(env.now);
  }

  status(): BusStatus {
    return this.#bus.status();
  }

  onStatus(listener: (status: BusStatus) => void): () => void {
    return this.#bus.onStatus(listener);
  }

  ready(options: RequestOptions): Promise<void> {
    return this.#bus.ready(options);
  }

  move(): boolean {
    return this.#bus.move?.() ?? false;
  }

  async close(): Promise<void> {
    for (const subscription of [...this.#subscriptions]) subscription.close();
    await this.#bus.close();
  }

  publish(subject: string, payload: Uint8Array): void {
    this.#bus.publish(subject, this.#sign(payload, { kind: MESSAGE, subject, request: NONE }).bytes);
  }

  async request(subject: string, payload: Uint8Array, options: RequestOptions): Promise<Uint8Array> {
    const { bytes, text } = this.#sign(payload, { kind: MESSAGE, subject, request: NONE });
    const answer = await this.#bus.request(subject, bytes, options);
    const { message, why } = this.#verify(answer, { kind: ANSWER, subject, request: text });
    if (why === "" || this.#options.signatures === "accept") return message;
    throw new OpError("DL_ERR_PERMISSION_DENIED", `the answer to ${subject} is refused: ${why}; ${REMEDY}`);
  }

  /**
   * Subscribes, and verifies each message before `handler` gets it.
   *
   * Subscribing has a side effect: the bus watches its certificate files only while it has a subscription. A bus
   * without a subscription therefore does not load renewed certificates. Hosts and masters are not affected, because
   * they always have a subscription.
   */
  subscribe(pattern: string, handler: (message: BusMessage) => void): BusSubscription {
    const numbers = new Numbers();
    const inner = this.#bus.subscribe(pattern, (message) => this.#receive(message, numbers, handler));
    const subscription = {
      close: () => {
        inner.close();
        this.#subscriptions.delete(subscription);
        if (this.#subscriptions.size === 0) this.#keys.unfollow();
      },
    };
    this.#subscriptions.add(subscription);
    this.#keys.follow();
    return subscription;
  }

  #receive({ subject, payload, respond }: BusMessage, numbers: Numbers, handler: (message: BusMessage) => void): void {
    const { message, mark, text, why } = this.#verify(payload, { kind: MESSAGE, subject, request: NONE });
    const isRepeated = why === "" && mark !== undefined && !numbers.rises(mark);
    const unverified = isRepeated ? "repeated, or older than an earlier message" : why;
    const answer = (bytes: Uint8Array): void =>
      respond?.(this.#sign(bytes, { kind: ANSWER, subject, request: text }).bytes);
    const received: BusMessage = {
      subject,
      payload: message,
      ...(unverified === "" ? {} : { unverified }),
      ...(respond === undefined ? {} : { respond: answer }),
    };
    if (unverified === "" || this.#options.signatures === "accept") handler(received);
    else this.#refuse(received, unverified);
  }

  #refuse(message: BusMessage, why: string): void {
    const { env, onRefused } = this.#options;
    const { subject } = message;
    const sender = onRefused?.(message) ?? "";
    if (!this.#mayLog(`${subject} ${sender} ${why}`)) return;
    env.logger.warn({ subject, ...(sender === "" ? {} : { sender }), why }, `a control message is refused: ${REMEDY}`);
  }

  #sign(message: Uint8Array, context: Context): { readonly bytes: Uint8Array; readonly text: Uint8Array } {
    this.#number += 1;
    const mark = { sender: this.#sender, number: this.#number };
    const text = signedText(message, context, mark);
    return { bytes: appendSignature(message, { ...this.#keys.sign(text), ...mark }), text };
  }

  #verify(bytes: Uint8Array, context: Context): Verified {
    try {
      const { message, signature } = splitOffSignature(bytes);
      if (signature === undefined) return { message, mark: undefined, text: NONE, why: UNSIGNED };
      const text = signedText(message, context, signature);
      return { message, mark: signature, text, why: this.#keys.whyUnverified(text, signature) };
    } catch (error) {
      return { message: bytes, mark: undefined, text: NONE, why: errorText(error) };
    }
  }
}

/** Remembers the last message number from each incarnation of each other process, in order to detect replays. */
class Numbers {
  /** The last number by sender. The sender that has been silent longest comes first. */
  readonly #last = new Map<string, number>();

  rises({ sender, number }: Mark): boolean {
    const key = Buffer.from(sender).toString("latin1");
    if (number <= (this.#last.get(key) ?? 0)) return false;
    this.#last.delete(key);
    this.#last.set(key, number);
    if (this.#last.size <= SENDERS_MAX) return true;
    for (const oldest of this.#last.keys()) {
      this.#last.delete(oldest);
      break;
    }
    return true;
  }
}

/**
 * Returns the bytes that are signed. The message and the request are included as digests, which keeps the result short.
 */
function signedText(message: Uint8Array, { kind, subject, request }: Context, { sender, number }: Mark): Uint8Array {
  const head = new ByteWriter(512).text(PURPOSE).u8(kind).text(subject).blob(sender).u64(number);
  return head.bytes(digestOf(request)).bytes(digestOf(message)).view();
}

function digestOf(bytes: Uint8Array): Uint8Array {
  return createHash("sha256").update(bytes).digest();
}
