/**
 * Two plain queues, which say whether a workload is ordinary: one serves calls in the order of their arrival, and in the
 * other objects take turns. They import nothing of the product, so they share none of its assumptions.
 *
 * The model is pessimistic, because it decides what the product must achieve: one server does the work of all shards
 * and resources, one after the other.
 */

export interface ModelStream {
  /** When each call begins. The later calls of a pool have no time: each begins when an earlier one is answered. */
  readonly startsMs: readonly number[];
  readonly count: number;
  /** The calls go to this many objects, in turn. */
  readonly keys: number;
  /** The time for which one call occupies the server. */
  readonly serviceMs: number;
  /** The calls are served only while no other call waits. This models calls that wait for the window of their client. */
  readonly isOvertaken?: boolean;
  /** The time from the end of its service to its answer, given the number of calls that were open at its start. */
  travelMs(open: number): number;
}

export const DISCIPLINES = ["firstComeFirstServed", "roundRobin"] as const;
type Discipline = (typeof DISCIPLINES)[number];

/** The flow that is served only while no other flow waits. */
const OVERTAKEN = "overtaken";

interface ModelCall {
  readonly stream: ModelStream;
  readonly flow: string;
  readonly startMs: number;
  open: number;
}

/**
 * Returns the longest latency of each stream. With `flushMs`, the server works like a log: it serves all waiting calls
 * together, and each such batch costs that much in addition.
 */
export function longestLatencies(streams: readonly ModelStream[], discipline: Discipline, flushMs: number): number[] {
  const started = new Map<ModelStream, number>();
  const longestMs = new Map<ModelStream, number>();
  /** The next call is the last one. */
  const future: ModelCall[] = [];
  const begin = (stream: ModelStream, startMs: number): void => {
    const number = started.get(stream) ?? 0;
    if (number === stream.count) return;
    started.set(stream, number + 1);
    const turn = discipline === "roundRobin" ? `${streams.indexOf(stream)}/${number % stream.keys}` : "";
    const flow = stream.isOvertaken === true ? OVERTAKEN : turn;
    future.splice(future.findLastIndex((call) => call.startMs > startMs) + 1, 0, { stream, flow, startMs, open: 0 });
  };
  for (const stream of streams) for (const startMs of stream.startsMs) begin(stream, startMs);

  /** The flow whose turn it is comes first. */
  const flows = new Map<string, ModelCall[]>();
  let answersMs: number[] = [];
  let waiting = 0;
  for (let nowMs = Number.NEGATIVE_INFINITY; waiting + future.length > 0; ) {
    if (waiting === 0) nowMs = Math.max(nowMs, future.at(-1)?.startMs ?? 0);
    for (let call = future.at(-1); call !== undefined && call.startMs <= nowMs; call = future.at(-1)) {
      const { flow, startMs } = call;
      future.pop();
      answersMs = answersMs.filter((answerMs) => answerMs > startMs);
      call.open = waiting++ + answersMs.length;
      flows.set(flow, flows.get(flow) ?? []);
      flows.get(flow)?.push(call);
    }
    const batch = Array.from({ length: flushMs > 0 ? waiting : 1 }, () => takeNext(flows));
    waiting -= batch.length;
    nowMs += batch.reduce((sumMs, { stream }) => sumMs + stream.serviceMs, flushMs);
    for (const { stream, startMs, open } of batch) {
      const answerMs = nowMs + stream.travelMs(open);
      answersMs.push(answerMs);
      longestMs.set(stream, Math.max(longestMs.get(stream) ?? 0, answerMs - startMs));
      begin(stream, answerMs);
    }
  }
  return streams.map((stream) => longestMs.get(stream) ?? 0);
}

function takeNext(flows: Map<string, ModelCall[]>): ModelCall {
  const [first = [], second = first] = flows.values();
  const calls = first[0]?.flow === OVERTAKEN ? second : first;
  const call = calls.shift();
  if (call === undefined) throw new Error("no call is waiting");
  flows.delete(call.flow);
  if (calls.length > 0) flows.set(call.flow, calls);
  return call;
}
