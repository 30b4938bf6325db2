/** A cron (schedule.ts) that skips and repeats no run when a host is killed. `npm run example replicated-cron` */
import { withObjects } from "./deployment.js";
import type { Queue, Schedule } from "./schedule.js";

await withObjects("schedule", async (drumline, deployment) => {
  await drumline.object<typeof Schedule>("schedule", "report").start("* * * * * *");
  const queue = drumline.object<typeof Queue>("queue", "report");
  const times: number[] = [];
  for await (const offer of queue.watch("next")) {
    const job = offer && (await queue.take(60_000));
    if (job === undefined) continue;
    console.log(`the report of ${job.text}`);
    await queue.done(job.id);
    times.push(Date.parse(job.text));
    if (times.length === 2) deployment.kill(deployment.addresses[0] ?? "");
    if (times.length === 5) break;
  }
  console.log(`each second had one run: ${times.every((time, i) => time - 1000 * i === times[0])}`);
});
