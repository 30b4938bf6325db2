/**
 * A rate limiter that all servers of an application share. Each user has an object of their own, which keeps working
 * when a host is killed. `npm run example rate-limiter`
 */
import { isRefusal } from "drumline/objects";
import { withObjects } from "./deployment.js";
import type { Limiter } from "./limiter.js";

await withObjects("limiter", async (drumline, deployment) => {
  const mayCall = async (user: string): Promise<boolean> => {
    try {
      await drumline.object<typeof Limiter>("limiter", user).take();
      return true;
    } catch (error) {
      if (isRefusal(error, "limited")) return false;
      throw error;
    }
  };
  const answers = await Promise.all(Array.from({ length: 8 }, () => mayCall("alice")));
  console.log(`alice calls 8 times, and ${answers.filter(Boolean).length} calls are allowed`);

  deployment.kill(deployment.addresses[0] ?? "");
  console.log(`after a host was killed, alice may call: ${await mayCall("alice")}, bob: ${await mayCall("bob")}`);
});
