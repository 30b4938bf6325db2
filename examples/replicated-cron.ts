/** A cron (schedule.ts) that skips and repeats no run when a host is killed. `npm run example replicated-cron` */
import { withObjects } from "./deployment.js";
import { Schedule } from "./schedule.js";

await withObjects("schedule", async (drumline, deployment) => {
  await drumline.object(Schedule, "report").start("* * * * * *");
  const times: number[] = [];
  // Jobs run concurrently, so a later one may finish first.
  const isComplete = (): boolean => times.every((time, i) => time - 1000 * i === times[0]);
  for await (const { value } of drumline.follow(Schedule, "report", "runs")) {
    console.log(value.report);
    times.push(value.dueMs);
    times.sort((a, b) => a - b);
    if (times.length === 2) deployment.kill(deployment.addresses[0] ?? "");
    if ((times.length >= 5 && isComplete()) || times.length === 30) break;
  }
  console.log(`each second had one run: ${isComplete()}`);
});
