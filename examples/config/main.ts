/** Signs up two tenants of the configuration store, and follows the settings of one. `npm run example config` */
import { fileURLToPath } from "node:url";
import { MasterClient } from "drumline/client";
import { connectKeyspaces, isRefusal, type Keyspaces, type ObjectClient } from "drumline/objects";
import { openDeployment } from "../deployment.js";
import type { Store } from "./objects.js";
import { followSettings } from "./settings.js";

const LONG_TIMEOUT = { timeoutMs: 60_000 };
const deployment = await openDeployment(fileURLToPath(new URL("./objects.js", import.meta.url)));
const masters = new MasterClient(deployment.master, {}, LONG_TIMEOUT);

async function signUp(tenants: Keyspaces, name: string): Promise<ObjectClient> {
  await masters.createKeyspace(name, { app: "config", shards: 1, maxBytes: "20MB", maxCallsPerSecond: 500 });
  await masters.waitForKeyspace(name);
  return tenants.keyspace(name);
}

try {
  const tenants = await connectKeyspaces(deployment.addresses, LONG_TIMEOUT);
  const [acme, globex] = await Promise.all([signUp(tenants, "acme"), signUp(tenants, "globex")]);
  const store = acme.object<typeof Store>("store", "production");
  const settings = followSettings(acme, "production");
  const printNext = async (): Promise<void> => {
    const { value } = await settings.next();
    console.log(`acme at revision ${value.revision}: ${JSON.stringify(Object.fromEntries(value.values))}`);
  };
  await printNext();

  const ifAbsent = [{ key: "db/host", revision: 0 }];
  await store.apply(
    [
      { key: "db/host", value: "db1" },
      { key: "db/port", value: "5432" },
    ],
    ifAbsent,
  );
  await printNext();
  const isConflict = await store
    .apply([{ key: "db/host", value: "db2" }], ifAbsent)
    .catch((error) => isRefusal(error, "conflict"));
  console.log(`a second writer gets a conflict: ${isConflict}`);

  await store.apply([{ key: "workers/1", value: "up", lease: await store.grant(3_000) }]);
  await printNext();
  // Nobody renews the lease, so its key disappears.
  await printNext();

  const { rows } = await globex.object<typeof Store>("store", "production").list("");
  console.log(`globex has ${rows.length} entries`);
  await settings.return(undefined);
  tenants.close();
} finally {
  masters.close();
  await deployment.close();
}
