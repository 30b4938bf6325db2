/** A worker takes jobs from a queue (queue.ts) while a host is killed. `npm run example job-queue` */
import { withObjects } from "./deployment.js";
import type { Queue } from "./queue.js";

await withObjects("queue", async (drumline, deployment) => {
  const queue = drumline.object<typeof Queue>("queue", "mail");
  for (const text of ["easy", "flaky", "hopeless"]) await queue.add(text);
  deployment.kill(deployment.addresses[0] ?? "");

  const offers = queue.watch("next");
  const work = async (): Promise<void> => {
    for await (const offer of offers) {
      const job = offer && (await queue.take(60_000));
      if (job === undefined) continue;
      const succeeds = job.text === "easy" || (job.text === "flaky" && job.attempts > 1);
      console.log(`${job.text}, attempt ${job.attempts}: ${succeeds ? "done" : "failed"}`);
      await (succeeds ? queue.done(job.id) : queue.fail(job.id, job.attempts));
    }
  };
  const worker = work();
  for await (const { open } of queue.watch("summary")) if (open === 0) break;
  await offers.return();
  await worker;
  console.log(`set aside: ${(await queue.summary()).failed}`);
});
