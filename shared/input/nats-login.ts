/** The ways to log in to NATS, which are settings of a process and options of a host. */

type Login = Partial<Record<"natsUser" | "natsPassword" | "natsToken" | "natsCreds" | "natsNkey", unknown>>;

/** Returns a message for each rule that the combination breaks. */
export function findNatsLoginConflicts({ natsUser, natsPassword, natsToken, natsCreds, natsNkey }: Login): string[] {
  const problems = [];
  if ((natsUser === undefined) !== (natsPassword === undefined))
    problems.push("natsUser and natsPassword must be used together: give both or none");
  const ways = [natsUser, natsToken, natsCreds, natsNkey].filter((value) => value !== undefined);
  if (ways.length > 1) problems.push("natsUser, natsToken, natsCreds and natsNkey are mutually exclusive: give one");
  return problems;
}
