/** `npm run example <name>`: runs an example, or lists all of them if the name is unknown. */
export {};

const EXAMPLES = [
  "multigroup",
  "on-disk-kv",
  "lock-service",
  "replicated-cron",
  "worker-threads",
  "find-shards",
  "manage-shards",
  "rate-limiter",
];
/** Applications, which have a folder of their own. */
const APPLICATIONS = ["sql", "chat", "shop", "agent", "mirror", "config"];

const name = process.argv[2] ?? "";
if (EXAMPLES.includes(name)) {
  await import(`./${name}.js`);
} else if (APPLICATIONS.includes(name)) {
  await import(`./${name}/main.js`);
} else {
  process.stderr.write(`no example "${name}", expected: npm run example ${[...APPLICATIONS, ...EXAMPLES].join("|")}\n`);
  process.exitCode = 2;
}
