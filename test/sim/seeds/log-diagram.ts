/**
 * Draws the log of a simulated cluster in the same form as the diagram of the Raft core: a column per machine, time
 * downwards, requests of masters as arrows. A line that names no machine, such as a partition, crosses all columns.
 */
import { type Drawn, diagramSize, drawEvents, type Life } from "../raft/diagram.js";

/** A request of a master. Host ids end with the number of the machine plus one. */
const REQUEST = /^master (\d+) wants \S+ (.*) of host (\w+)\.\d+/;
const PLACE = /\b(?:host|machine|master|replica on|fatal on) (\d+)\b|^\w+ (\d+)$/;

export function drawLog(log: readonly string[]): string[] {
  const lives = new Map<number, Life>();
  const events: Drawn[] = [];
  for (const line of log) {
    const space = line.indexOf(" ");
    const time = Math.round(Number(line.slice(0, space)));
    const text = line.slice(space + 1).split("\n")[0] ?? "";
    const request = REQUEST.exec(text);
    const place = PLACE.exec(text);
    const at = request === null && place !== null ? Number(place[1] ?? place[2]) : undefined;
    if (at !== undefined) lives.set(at, text.endsWith("is dead") ? "down" : "up");
    if (request !== null) {
      const [from, to] = [Number(request[1]), Number.parseInt(request[3] ?? "", 10) - 1];
      for (const machine of [from, to]) if (!lives.has(machine)) lives.set(machine, "up");
      events.push({ time, arrow: { from, to, label: request[2] ?? "", lost: false }, lives: new Map(lives) });
    } else events.push({ time, text, lives: new Map(lives), ...(at === undefined ? {} : { at }) });
  }
  return drawEvents(events, { ...diagramSize(), name: (machine) => `machine ${machine}` });
}
