import { connect } from "../../../../nodehost/objects.js";
import type { ClientAccess } from "../../../../shared/access/index.js";
import { MasterClient } from "../../../../shared/client/index.js";
import type { Logger } from "../../../../shared/env/env.js";
import { sleep } from "../../../../shared/env/real-env.js";
import { errorText } from "../../../../shared/errors.js";
import type { ChangeLogSizeSetting } from "../../../server/change-log.js";
import { MAIN_KEYSPACE_AND_APP } from "../../../server/names.js";

const RETRY_MS = 1_000;

interface Options {
  /** Addresses of the admin APIs. */
  readonly masters: readonly string[];
  readonly access: ClientAccess;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

/**
 * Sets the change log size of the keyspace `main`. Retries until it succeeds, because the keyspace may not exist yet,
 * or other machines may still run a version that has no change log.
 */
export async function applyChangeLogSizeFlag(
  bound: ChangeLogSizeSetting,
  { masters, access, logger, signal }: Options,
): Promise<void> {
  const admin = new MasterClient(masters, access);
  for (let said = ""; !signal.aborted; await sleep(RETRY_MS, signal)) {
    try {
      const addresses = (await admin.hosts()).flatMap(({ apiAddress }) => apiAddress || []);
      const client = await connect(addresses, { ...access, keyspace: MAIN_KEYSPACE_AND_APP });
      const bytesMax = await client.setChangeLog(bound).finally(() => client.close());
      logger.info(
        { bytesMax },
        `the change log of keyspace ${MAIN_KEYSPACE_AND_APP} is ${bytesMax === 0 ? "off" : "on"}`,
      );
      break;
    } catch (error) {
      const waiting = errorText(error);
      if (waiting !== said && !signal.aborted) logger.warn({ waiting }, "--change-log is not applied yet");
      said = waiting;
    }
  }
  admin.close();
}
