/** Exports of this folder: the message bus between masters and hosts, its implementations, and its subject names. */
export { connectNats, loadNatsCredentials, type NatsAccess } from "./nats-access.js";
export { createNatsBus, type NatsBusOptions } from "./nats-bus.js";
export type { Bus } from "./port.js";
export { natsUrlWithoutCredentials } from "./server-address.js";
export { withMessageSigning } from "./signed-bus.js";
export {
  DISCOVER_DEPLOYMENT_SUBJECT,
  deltaReportSubject,
  fullReportSubject,
  hostRequestResultSubject,
  hostRequestSubject,
  registrySubject,
  rollCallSubject,
} from "./subjects.js";
