/** Tests which CA counts for the expiry, and that the metric follows a renewal. */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { TestCa } from "../../../test/kit/certificates.js";
import { eventually } from "../../../test/kit/wait.js";
import { createRealEnv } from "../../env/real-env.js";
import { ExpiryWatch } from "./index.js";

const endOf = (file: string): number => Date.parse(new X509Certificate(readFileSync(file)).validTo);

test("only the CA that has signed the certificate counts, and a renewal reaches the metric", async (t) => {
  const ca = new TestCa();
  t.after(() => ca.remove());
  const files = { ...ca.issue("h", { days: 5 }), caFile: ca.path("both.crt") };
  const unrelated = ca.issue("other", { days: 1 }).certFile;
  writeFileSync(files.caFile, [unrelated, ca.caFile].map((file) => readFileSync(file, "utf8")).join(""));
  const real = createRealEnv();
  const values = new Map<string | undefined, number>();
  const gauge = (name: string, _help: string, labels?: Readonly<Record<string, string>>) => ({
    ...real.metrics.gauge("", ""),
    set: (value: number) => {
      if (name === "drumline_certificate_expiry_timestamp_seconds") values.set(labels?.["certificate"], value * 1000);
    },
  });
  const timers = { ...real.timers, every: (_ms: number, look: () => void) => real.timers.every(10, look) };
  const watch = new ExpiryWatch(files, { ...real, timers, metrics: { ...real.metrics, gauge } });
  t.after(watch.close);
  assert.deepEqual(Object.fromEntries(values), { own: endOf(files.certFile), ca: endOf(ca.caFile) });
  ca.issue("h", { days: 50 });
  await eventually("it is renewed", () => values.get("own") === endOf(files.certFile));
  assert.equal(watch.current.expiresAtMs, endOf(files.certFile));
});
