/** The measured hosts get the V8 flags of the `drumline` command, unless BENCH_V8_FLAGS is "off". */
import { createRequire } from "node:module";

export const HAS_V8_FLAGS = process.env["BENCH_V8_FLAGS"] !== "off";

/** The variables that the command sets for a host, which must be in place before Node starts. */
export function hostVariables(): Record<string, string> {
  const { serverVariables } = createRequire(import.meta.url)("../../../deploy/launcher/young-generation.cjs");
  return { UV_THREADPOOL_SIZE: "16", ...(HAS_V8_FLAGS && serverVariables()) };
}
