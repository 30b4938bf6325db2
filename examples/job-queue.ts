/** A worker takes jobs from a queue (queue.ts) while a host is killed. `npm run example job-queue` */
import { setTimeout as sleep } from "node:timers/promises";
import { withObjects } from "./deployment.js";
import type { Queue } from "./queue.js";

await withObjects("queue", async (drumline, deployment) => {
  const queue = drumline.object<typeof Queue>("queue", "mail");
  for (const text of ["easy", "flaky", "hopeless"]) await queue.add(text);
  deployment.kill(deployment.addresses[0] ?? "");

  let offers = queue.watch("next");
  let isStopped = false;
  const takeJobs = async (): Promise<void> => {
    for await (const offer of offers) {
      const job = offer && (await queue.take(60_000));
      if (job === undefined) continue;
      const succeeds = job.text === "easy" || (job.text === "flaky" && job.attempts > 1);
      console.log(`${job.text}, attempt ${job.attempts}: ${succeeds ? "done" : "failed"}`);
      await (succeeds ? queue.done(job.id) : queue.fail(job.id, job.attempts));
    }
  };
  // A watch or call throws after a long outage. A job that was taken and not finished is offered again.
  const work = async (): Promise<void> => {
    while (!isStopped) {
      try {
        await takeJobs();
      } catch (error) {
        console.error(`the worker begins again in a second: ${String(error)}`);
        await sleep(1000);
        offers = queue.watch("next");
      }
    }
  };
  const worker = work();
  for await (const { open } of queue.watch("summary")) if (open === 0) break;
  isStopped = true;
  await offers.return();
  await worker;
  console.log(`set aside: ${(await queue.summary()).failed}`);
});
