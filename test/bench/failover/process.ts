/** The process of one system in the failover benchmark. It starts the servers, and is their client. */
import assert from "node:assert/strict";
import { serveParent } from "../workload/child.js";
import { startDrumline } from "./drumline.js";
import { startEtcd } from "./etcd.js";
import { FaultMeter } from "./fault-meter.js";
import type { Fault } from "./subject.js";

export type Request =
  | { readonly type: "start"; readonly isEtcd: boolean; readonly shards: number; readonly tls: boolean }
  | { readonly type: "measure"; readonly fault: Fault }
  | { readonly type: "audit" };

let meter: FaultMeter | undefined;

serveParent<Request>(async (request, site) => {
  if (request.type === "start") {
    meter = new FaultMeter(await (request.isEtcd ? startEtcd(site) : startDrumline(site, request.shards, request.tls)));
    await meter.touchAll();
    return {};
  }
  assert.ok(meter, "no system is started");
  return await (request.type === "measure" ? meter.measure(request.fault) : meter.audit());
});
