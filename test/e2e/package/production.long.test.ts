/**
 * Runs the commands of docs/operate/production.md on free ports, and the service of deploy/systemd with an application of
 * several files. The commands for three machines run in test/faults/processes/growth.root.test.ts.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { tempDir } from "../../kit/temp.js";
import type { OpenCommand } from "../../kit/terminal.js";
import { read } from "../../repo/scan.js";
import { pack } from "./pack.js";
import { linesOf, printedBy, Reader, untilPrinted } from "./reader.js";

const PAGE = "docs/operate/production.md";
const OBJECTS = /Over HTTP: (http:\/\/[^/]+)/;
const READY = /^Commands: .*\n/m;

const tarball = await pack(await tempDir());

async function post(url: string, body: string): Promise<string> {
  const answer = await fetch(url, { method: "POST", headers: { "content-type": "application/json" }, body });
  return (await answer.text()).trim();
}

async function stop(command: OpenCommand): Promise<void> {
  command.signal("SIGTERM");
  assert.equal(await command.exited, 0, command.output);
}

test("from dev to one process, with a backup that undoes a mistake and survives the disk", async (t) => {
  const reader = await Reader.begin(t, tarball);
  const [develop = ""] = linesOf(PAGE, "1. Develop");
  const dev = reader.start(`${develop} --ports 0`);
  await untilPrinted(dev, OBJECTS);
  dev.signal("SIGINT");
  await dev.exited;

  const servers: OpenCommand[] = [];
  for (const line of [...linesOf(PAGE, "2. Run one process"), ...linesOf(PAGE, "3. Make backups")]) {
    const [, path, body = ""] = /^curl http:\/\/127\.0\.0\.1:8080(\S+) --json '(.*)'/.exec(line) ?? [];
    if (line.startsWith("npx drumline serve ")) {
      const server = reader.start(`${line.replace(/ --ports \d+/, "").replace(" 8080", " 0")} --ports 0`);
      await untilPrinted(server, READY);
      servers.push(server);
    } else if (path !== undefined) {
      assert.equal(await post(`${OBJECTS.exec(servers[0]?.output ?? "")?.[1]}${path}`, body), printedBy(line));
    } else await reader.type(line);
  }
  assert.equal(servers.length, 2);
  for (const server of servers) await stop(server);
});

const APP = {
  "package.json": '{ "type": "module" }',
  "src/shop.js": 'export { Cart } from "./cart/cart.js";',
  "src/cart/prices.js": 'import { parse } from "yaml";\nexport const PRICES = parse("tea: 4");',
  "src/cart/cart.js": `import { defineObject } from "drumline/objects";
import { PRICES } from "./prices.js";
export const Cart = defineObject("cart", {
  initial: () => ({ total: 0 }),
  args: { add: [String] },
  commands: { add: ({ state }, item) => (state.total += PRICES[item]) },
});`,
};

test("the command of drumline.service runs an application with several files and a dependency", async (t) => {
  const reader = await Reader.begin(t, tarball);
  for (const [name, text] of Object.entries(APP)) reader.save(name, text);
  const unit = read("deploy/systemd/drumline.service");
  const line = (/^ExecStart=\/usr\/bin\/(.*)$/m.exec(unit)?.[1] ?? "").replaceAll(/\/opt\/app|\/var\/lib/g, ".");
  const given = [...unit.matchAll(/^Environment=(\w+)=(.*)$/gm)];
  const onFreePorts = Object.fromEntries(given.map(([, name, value = ""]) => [name, value.replace(/\d{4}$/, "0")]));
  for (const total of ["4", "8"]) {
    const service = reader.start(line, { ...onFreePorts, DRUMLINE_PORTS: "0", APP_MODULE: "src/shop.js" });
    await untilPrinted(service, READY);
    assert.equal(await post(`${OBJECTS.exec(service.output)?.[1]}/main/cart/c-1/add`, '["tea"]'), total);
    await stop(service);
    assert.doesNotMatch(service.output, / (WARN|ERROR) /);
  }
});
