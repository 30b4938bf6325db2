/** Planted bugs in what follows a change of leader: the runs of `whileLeader`, and calls that wait for a transfer. */
import type { Mutant } from "./mutant.js";

const RUNS = "nodehost/api/parts/while-leader-runners.ts";
const TRACKER = "nodehost/engine/requests/request-tracker.ts";
const BY_LEADER_WORK = {
  unseen: "only the seeds of leader-work.ts have an app with whileLeader",
  tests: ["test/sim/hosts/leader-work.integration.test.ts"],
};
const BY_TRANSFERS = {
  unseen: "simulated clients do not depend on the order of their concurrent proposals",
  tests: ["test/sim/hosts/transfer-wait.integration.test.ts"],
};

export const LEADER_WORK: readonly Mutant[] = [
  {
    id: "run-proposal-unbound",
    file: RUNS,
    find: "{ ...options, leaderTerm: term }",
    replace: "{ ...options }",
    invariant: "a run's proposal is forwarded to the next leader",
    ...BY_LEADER_WORK,
  },
  {
    id: "bound-proposal-unchecked",
    file: TRACKER,
    find: '(raft.role !== "leader" || raft.term !== leaderTerm)',
    replace: "raft.leaderId === 0",
    invariant: "a proposal that is bound to a term is appended in a later one",
    ...BY_LEADER_WORK,
  },
  {
    id: "run-outlives-leadership",
    file: RUNS,
    find: "() => void this.#run(term));\n    this.#abort();",
    replace: "() => void this.#run(term));",
    invariant: "a replica that leads again has two runs that are not aborted",
    ...BY_LEADER_WORK,
  },
  {
    id: "failed-run-not-aborted",
    file: RUNS,
    find: "work running.\n    this.#abort();",
    replace: "work running.",
    invariant: "a run that has thrown is not aborted before the next one begins",
    ...BY_LEADER_WORK,
  },
  {
    id: "run-before-catching-up",
    file: RUNS,
    find: "rsm.appliedTerm === raft.term",
    replace: "rsm.appliedTerm <= raft.term",
    invariant: "a run begins before the entries of earlier terms are applied",
    ...BY_LEADER_WORK,
  },
  {
    id: "term-falls-after-recovery",
    file: "nodehost/engine/lifecycle/sole-member.ts",
    find: "firstTermOfLineage(lineage, hardState.term)",
    replace: "firstTermOfLineage(before.lineage, hardState.term)",
    invariant: "a survivor leads in a lower term than a lost member did",
    ...BY_LEADER_WORK,
  },
  {
    id: "term-falls-after-restore",
    file: "nodehost/api/transfers/import-replica.ts",
    find: "firstTermOfLineage(plan.after.lineage, term)",
    replace: "firstTermOfLineage(plan.before.lineage, term)",
    invariant: "a restored replica leads in a lower term than a lost member did",
    ...BY_LEADER_WORK,
  },
  {
    id: "resubmitted-after-later-one",
    file: TRACKER,
    find: "if (isOvertaken || mayHaveGap)",
    replace: "if (isOvertaken && mayHaveGap)",
    invariant: "a refused proposal is submitted again after a later one was appended",
    ...BY_TRANSFERS,
  },
  {
    id: "resubmitted-in-order-of-refusal",
    file: "nodehost/engine/requests/waiting-proposals.ts",
    find: "return open.sort((a, b) => a.sequence - b.sequence);",
    replace: "return open;",
    invariant: "proposals that wait for a transfer lose their order",
    ...BY_TRANSFERS,
  },
];
