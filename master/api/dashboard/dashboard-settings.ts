/** Dashboard query about the limits and times that the masters use for repair and balancing at the moment. */
import type { PlanView } from "../../plan/index.js";

interface Setting {
  readonly text: string;
  readonly value: number;
  readonly unit: "" | "ms";
}

export function settingsLook({ db, config }: PlanView): readonly Setting[] {
  const { repairsMax, repairsPerHostMax } = db.limits;
  const { movesMax, movesPerHostMax, transfersMax, calmMs, coolMs, timing } = config;
  const count = (text: string, value: number): Setting => ({ text, value, unit: "" });
  const time = (text: string, value: number): Setting => ({ text, value, unit: "ms" });
  return [
    time("Hosts report every", timing.reportIntervalMs),
    count("Concurrent repairs", repairsMax),
    count("Concurrent repairs to one host", repairsPerHostMax),
    count("Concurrent balancing moves", movesMax),
    count("Concurrent moves from or to one host", movesPerHostMax),
    count("Concurrent leader transfers", transfersMax),
    time("Balancing begins after hosts have been healthy for", calmMs),
    time("Time between two moves of a shard", coolMs),
  ];
}
