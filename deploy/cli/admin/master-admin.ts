/**
 * `drumline master add|remove|replace|status`: manages the masters of a running deployment. Each step is a separate
 * membership change of shard 0. So if a command is interrupted, running it again continues with the remaining steps.
 */

import { sleep } from "../../../shared/env/real-env.js";
import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { pick } from "../../../shared/pick.js";
import { wouldRaiseQuorum } from "../../../shared/types/quorum.js";
import type { CliContext } from "../common/call.js";
import { command } from "../flags/command.js";
import { PLANNED, type PlannedFlags, YES } from "../flags/common.js";
import { toggle } from "../flags/flag.js";
import { type Confirmation, finishIrreversibleCommand, isUnconfirmedOrDryRun, printPlan } from "./changes.js";
import { versionAndLevelText } from "./show.js";

const POLL_MS = 500;
/** Without --timeout, `master replace` waits this long for the new master to be started, and to catch up. */
const REPLACE_WAIT_MS = 600_000;
const WAIT = toggle("wait until the new master is a voter");

export const addMaster = command("add <address>", {
  help: "add a master by its Raft address (host:port or port); start it afterwards",
  flags: { ...PLANNED, wait: WAIT, yes: toggle("accepted for symmetry with remove and replace; not needed") },
  async run(call, word, flags) {
    const raftAddress = addressOf(word);
    await change(call, { action: "add", raftAddress, flags });
    if (flags.dryRun) return;
    call.output.note(`start it${howToStart(raftAddress)}`);
    call.output.note("and add it to the masters setting in drumline.yaml on all masters and hosts");
    if (flags.wait) await untilVoter(call, raftAddress, call.timeoutMs);
  },
});

export const removeMaster = command("remove <address>", {
  help: "remove a master permanently (without --yes: only show the effect, and fail)",
  flags: { ...PLANNED, yes: YES },
  async run(call, word, flags) {
    await change(call, { action: "remove", raftAddress: addressOf(word), flags: confirmed(flags) });
    return finishIrreversibleCommand(call.output, flags);
  },
});

/**
 * Replaces a master. The order of the steps depends on the case:
 * - If the new master has a different address, the masters normally carry out the replacement themselves
 *   (master/members/requested-master-replacer.ts). If the old master is no voter, this command adds the new master, and
 *   removes the old master when the new one is a voter.
 * - If the old master is dead and the new voter would raise the quorum, the dead master is removed before the new one
 *   becomes a voter. For example, adding a fourth voter to three raises the quorum from 2 to 3.
 * - If the address is the same, as after the loss of a disk, the old master is removed first, because an address can
 *   belong to only one member.
 */
export const replaceMaster = command("replace <old> [new]", {
  help: "replace a master, at another address, or at the same one after its disk was lost",
  flags: { ...PLANNED, wait: WAIT, yes: YES },
  async run(call, ...[oldWord, nextWord = oldWord, flags, replace]) {
    const old = addressOf(oldWord);
    const next = addressOf(nextWord);
    const given = confirmed(flags);
    const add = { action: "add", raftAddress: next, flags: given };
    const remove = { action: "remove", raftAddress: old, flags: given };
    const dry = given.dryRun;
    const waitMs = replace.getOptionValueSourceWithGlobals("timeout") === "default" ? REPLACE_WAIT_MS : call.timeoutMs;
    if (next === old) {
      await change(call, remove);
      if (dry)
        await printPlan(call.output, {
          dryRun: true,
          plan: [`${next} is added under a new id, without a vote at first`],
        });
      else await change(call, add);
      call.output.note(`then start it${howToStart(next)}`);
      if (!dry && flags.wait) await untilVoter(call, next, waitMs);
    } else {
      const removesFirst = !(await isPromotedAlready(call, { old, next })) && (await isRemovedFirst(call, old));
      // The new master is added without a vote, and the leader promotes it automatically once it has caught up. With
      // `removesFirst`, that promotion must not raise the quorum, so the old master is removed right after the addition.
      const oldId = removesFirst ? undefined : await voterIdAt(call, old);
      await change(call, oldId === undefined ? add : { ...add, replaces: old });
      if (removesFirst) await change(call, remove);
      if (dry && !removesFirst) {
        await printPlan(call.output, { dryRun: true, plan: [`once it is a voter, ${old} is removed permanently`] });
      }
      call.output.note(`start the new one${howToStart(next)}`);
      if (!dry && oldId !== undefined) await untilReplaced(call, { old, oldId, next }, waitMs);
      else if (!dry) {
        await untilVoter(call, next, waitMs);
        if (!removesFirst) await change(call, remove);
      }
    }
    return finishIrreversibleCommand(call.output, flags);
  },
});

/**
 * Returns the last part of the hint that says how to start a new master. The hint names both `drumline serve` and
 * `drumline master`, because this process cannot know how the deployment runs its masters.
 */
function howToStart(raftAddress: string): string {
  const alone = `drumline master --raft-address ${raftAddress} --data <an empty directory>`;
  return `, unless it is already running: use drumline serve on its machine, or for a standalone master, ${alone}`;
}

/**
 * True if the old master must be removed before its replacement becomes a voter. That is the case if the old master is
 * unreachable and the number of voters is odd, so that one more voter would raise the quorum. The status is fetched
 * twice, because a newly elected leader has not heard from the other masters yet, and so lists them as unreachable.
 */
async function isRemovedFirst({ admin }: CliContext, raftAddress: string): Promise<boolean> {
  const isSilent = async (): Promise<boolean> => {
    const voters = (await admin.detailed.status()).masters.filter((m) => m.role === "voter");
    return wouldRaiseQuorum(voters.length) && voters.some((m) => m.raftAddress === raftAddress && !m.reachable);
  };
  if (!(await isSilent())) return false;
  await sleep(POLL_MS);
  return await isSilent();
}

/**
 * True if both masters vote during a replacement, as they may if the command is repeated. The masters then check that it
 * is the same replacement. Throws if both vote at any other time, because the command would only remove the old master.
 */
async function isPromotedAlready(
  { admin }: CliContext,
  { old, next }: Record<"old" | "next", string>,
): Promise<boolean> {
  const { masters, replacement } = await admin.detailed.status();
  const voters = masters.filter((m) => m.role === "voter").map((m) => m.raftAddress);
  if (!voters.includes(old) || !voters.includes(next)) return false;
  if (replacement !== "") return true;
  const what = `${next} is already a voting master, so it cannot replace ${old}`;
  throw invalidArgument(`${what}: name a new master, or run drumline master remove ${old}`);
}

/** Returns the id of the voter at this address, if there is one. The masters replace a voter themselves. */
async function voterIdAt({ admin }: CliContext, raftAddress: string): Promise<number | undefined> {
  const { masters } = await admin.detailed.status();
  return masters.find((m) => m.raftAddress === raftAddress && m.role === "voter")?.replicaId;
}

export const showMasters = command("status", {
  help: "show all masters: leader, voters, and how far each has caught up",
  async run({ output, admin }) {
    const status = await admin.detailed.status();
    const { deploymentId, lineage, configChangeIndex, leaderId, term, featureLevel } = status;
    const { spares, replacement } = status;
    const masters = status.masters.map((m) => ({
      ...pick(m, "replicaId", "raftAddress", "apiAddress"),
      role: m.isLeader ? "leader" : m.role,
      ...pick(m, "reachable", "lagEntries", "version", "featureLevel"),
    }));
    if (output.json) {
      const shardZero = { deploymentId, lineage, configChangeIndex, leaderId, term, featureLevel };
      output.object({ ...shardZero, masters, spares, replacement });
      return;
    }
    const leads = leaderId === 0 ? "no leader known" : `master ${leaderId} leads in term ${term}`;
    const about = `lineage ${lineage}, membership ${configChangeIndex}, feature level ${featureLevel}`;
    output.line(`deployment ${deploymentId}: ${leads}; ${about}`);
    output.table(
      ["MASTER", "RAFT", "API", "ROLE", "REACHABLE", "BEHIND", "VERSION"],
      masters.map((m) => {
        const reachable = m.reachable ? "yes" : "no";
        return [m.replicaId, m.raftAddress, m.apiAddress, m.role, reachable, m.lagEntries, versionAndLevelText(m)];
      }),
    );
    for (const { raftAddress, state } of spares) output.line(`spare ${raftAddress}: ${state}`);
    if (replacement !== "") output.line(`replacement: ${replacement}`);
  },
});

interface Change {
  readonly action: string;
  readonly raftAddress: string;
  readonly flags: PlannedFlags;
  readonly replaces?: string;
}

async function change({ output, admin }: CliContext, { action, raftAddress, flags, replaces }: Change): Promise<void> {
  const options = pick(flags, "reason", "dryRun");
  const { replicaId, changed, plan } = await (replaces === undefined
    ? admin[action === "add" ? "addMaster" : "removeMaster"](raftAddress, options)
    : admin.replaceMaster(replaces, raftAddress, options));
  await printPlan(output, { action, raftAddress, replicaId, changed, dryRun: flags.dryRun, plan });
}

/**
 * Waits until the new master is a voter. It gives up after `waitMs`, because this command does not start
 * that master: somebody else has to.
 */
async function untilVoter({ output, admin }: CliContext, raftAddress: string, waitMs: number): Promise<void> {
  const endMs = performance.now() + waitMs;
  for (;;) {
    const { masters } = await admin.detailed.status();
    const found = masters.find((m) => m.raftAddress === raftAddress);
    if (found?.role === "voter") {
      output.result(
        { event: "voter", raftAddress, replicaId: found.replicaId },
        `master ${found.replicaId} at ${raftAddress} votes`,
      );
      return;
    }
    if (performance.now() > endMs) {
      const what = `${raftAddress} has no vote yet: start it, then repeat this command (or use a longer --timeout)`;
      throw new OpError("DL_ERR_TIMEOUT", what);
    }
    await sleep(POLL_MS);
  }
}

/** Waits until the masters have finished the replacement. They continue it if the wait times out. */
async function untilReplaced(
  call: CliContext,
  { old, oldId, next }: { readonly old: string; readonly oldId: number; readonly next: string },
  waitMs: number,
): Promise<void> {
  const endMs = performance.now() + waitMs;
  for (;;) {
    const { masters, replacement, mode } = await call.admin.detailed.status();
    if (!masters.some((m) => m.replicaId === oldId)) break;
    // While no master leads, the answer may be outdated.
    if (mode !== "following" && replacement === "" && !masters.some((m) => m.raftAddress === next)) {
      const what = `the replacement by ${next} was abandoned, and ${old} stays: drumline events says why`;
      throw new OpError("DL_ERR_REJECTED", what);
    }
    if (performance.now() > endMs) {
      const what = `${next} has not replaced ${old} yet: start it, and the masters finish the replacement themselves`;
      throw new OpError("DL_ERR_TIMEOUT", what);
    }
    await sleep(POLL_MS);
  }
  await untilVoter(call, next, endMs - performance.now());
  const plan = [`master ${oldId} at ${old} is removed permanently`];
  await printPlan(call.output, {
    action: "remove",
    raftAddress: old,
    replicaId: oldId,
    changed: true,
    dryRun: false,
    plan,
  });
}

function confirmed(flags: PlannedFlags & Confirmation): PlannedFlags {
  return { ...flags, dryRun: isUnconfirmedOrDryRun(flags) };
}

/** Parses a Raft address. A port alone means 127.0.0.1, as in `drumline init`. */
function addressOf(word: string): string {
  return /^\d+$/.test(word) ? `127.0.0.1:${word}` : word;
}
