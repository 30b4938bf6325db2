/**
 * Asks the hosts for their versions if the masters do not report them. Masters of version 0.1 do not, and they are
 * upgraded after the hosts.
 */

import type { Access } from "../../../shared/access/index.js";
import { HostClient } from "../../../shared/client/index.js";

const TIMEOUT_MS = 2_000;
const AT_ONCE = 16;

interface HostRow {
  readonly state: string;
  readonly apiAddress: string;
  readonly version: string;
  readonly featureLevel: number;
}

/** Returns the same rows in the same order. A host that does not answer stays without a version. */
export async function askVersions<Row extends HostRow>(rows: readonly Row[], access: Access): Promise<Row[]> {
  const answers = [...rows];
  const open = answers.entries();
  const worker = async (): Promise<void> => {
    for (const [i, row] of open) if (row.version === "" && row.state === "up") answers[i] = await ask(row, access);
  };
  await Promise.all(Array.from({ length: AT_ONCE }, worker));
  return answers;
}

async function ask<Row extends HostRow>(row: Row, access: Access): Promise<Row> {
  const client = new HostClient(row.apiAddress, access);
  try {
    const { version, featureLevel } = await client.info({ timeoutMs: TIMEOUT_MS });
    return { ...row, version, featureLevel };
  } catch {
    return row;
  } finally {
    client.close();
  }
}
