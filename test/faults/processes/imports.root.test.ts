/** The recovery of test/e2e/imports.long.test.ts on three machines. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Bank } from "../../e2e/kit-archive.js";
import { checkRecovery } from "../../e2e/kit-recovery.js";
import { MACHINE_TEST, withMachines } from "../../kit/machines.js";
import { HANG_MS } from "../../kit/wait.js";

test("three machines recover a bank from its archive, also if the import is killed", MACHINE_TEST, (t) =>
  withMachines(t, { app: "savings-app" }, async (world) => {
    const bank = await Bank.create(t);
    bank.env["DRUMLINE_MASTER"] = world.all.map(({ address }) => `${address}:7401`).join(",");
    let isFounded = false;
    await checkRecovery(t, bank, {
      async startEmpty() {
        if (isFounded) await Promise.all(world.all.map((machine) => machine.lose()));
        writeFileSync(join(world.a.dir, "drumline.yaml"), "");
        await world.found();
        isFounded = true;
      },
      connect: (keyspace) => world.connect({ keyspace, timeoutMs: HANG_MS }),
    });
  }),
);
