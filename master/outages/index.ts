/** Public interface of master/outages: finds out when each shard was unavailable, and records it in the event log. */
export { OutageEvents } from "./outage-events.js";
export { OutageEvidence } from "./outage-evidence.js";
export { describeOutages } from "./outage-text.js";
