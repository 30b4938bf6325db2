/** Exports of this folder: the message bus between masters and hosts, its implementations, and its subject names. */
export { connectNats, loadNatsCredentials, type NatsAccess } from "./nats-access.js";
export { createNatsBus, type NatsBusOptions } from "./nats-bus.js";
export type { Bus } from "./port.js";
export { serverWithoutCredentials } from "./server-address.js";
export { signedBus } from "./signed-bus.js";
export {
  DISCOVER_SUBJECT,
  deltaSubject,
  hostSubject,
  registrySubject,
  reportSubject,
  resultSubject,
  rollCallSubject,
} from "./subjects.js";
