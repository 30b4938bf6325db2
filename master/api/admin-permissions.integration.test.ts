/** Tests that every call of both gRPC services requires a role, and that refusals name it. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { after, test } from "node:test";
import { Client, Server } from "@grpc/grpc-js";
import { bindServer, closeServer } from "../../nodehost/grpc/grpc-service.js";
import { NODE_HOST_REQUIRED_ROLES } from "../../nodehost/grpc/permissions.js";
import { Access, Guard } from "../../shared/access/index.js";
import { CALLER_ROLES, type Role, roleIncludes } from "../../shared/access/tls/index.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { isOpError, OpError } from "../../shared/errors.js";
import {
  CALLS_STREAM_METHOD,
  callUnary,
  createGrpcHandlers,
  MASTER_SERVICE,
  type Method,
  NODE_HOST_SERVICE,
} from "../../shared/wire/index.js";
import { TestCa } from "../../test/kit/certificates.js";
import type { Master } from "../loop/index.js";
import { REQUIRED_ROLE_BY_ADMIN_CALL } from "./admin-permissions.js";
import { startAdminService } from "./admin-service.js";

const ca = new TestCa();
after(() => ca.remove());
const mutualTls = ca.issue("server");
const tokenFile = ca.path("tokens");
writeFileSync(tokenFile, CALLER_ROLES.map((role) => `${role} ${role}er ${tokenOf(role)}`).join("\n"), { mode: 0o600 });

function tokenOf(role: Role): string {
  return `${role}-`.padEnd(40, "0");
}

type AnyMethod = Method<object, unknown, never, unknown>;

/** Starts a server with stub handlers: an authorised call fails with DL_ERR_NOT_IMPLEMENTED. */
async function start(service: Readonly<Record<string, AnyMethod>>, roles: Readonly<Record<string, Role>>) {
  const guard = new Guard({ mutualTls, tokenFile, env: createRealEnv() });
  const server = new Server(guard.serverOptions(service, roles));
  const refuse = (): Promise<never> => Promise.reject(new OpError("DL_ERR_NOT_IMPLEMENTED"));
  const handlers = Object.fromEntries(Object.keys(service).map((name) => [name, refuse]));
  const unary = mapValues(service, asUnary);
  server.addService(
    unary,
    createGrpcHandlers(unary, handlers, () => {}),
  );
  const address = await bindServer(server, "127.0.0.1:0", guard);
  const close = async (): Promise<void> => {
    guard.close();
    await closeServer(server);
  };
  return { address, close };
}

type Unary = Method<object, unknown, object, unknown, false>;

/** Streaming calls are authorised in the same way as others. */
function asUnary(method: AnyMethod): Unary {
  return { ...method, requestStream: false, responseStream: false } as unknown as Unary;
}

function mapValues<A, B>(object: Readonly<Record<string, A>>, map: (value: A) => B): Record<string, B> {
  return Object.fromEntries(Object.entries(object).map(([key, value]) => [key, map(value)]));
}

/** Undefined if the caller is authorised. */
async function refusalBy(client: Client, method: AnyMethod): Promise<string | undefined> {
  const error: unknown = await callUnary(client, asUnary(method), {}, { timeoutMs: 20_000 }).then(
    () => undefined,
    (reason: unknown) => reason,
  );
  assert.ok(isOpError(error), String(error));
  if (error.code === "DL_ERR_PERMISSION_DENIED") return error.message;
  assert.equal(error.code, "DL_ERR_NOT_IMPLEMENTED", error.message);
  return undefined;
}

const SERVICES = [
  ["Master", MASTER_SERVICE, REQUIRED_ROLE_BY_ADMIN_CALL],
  ["NodeHost", { ...NODE_HOST_SERVICE, calls: CALLS_STREAM_METHOD }, NODE_HOST_REQUIRED_ROLES],
] as const;

for (const [name, service, roles] of SERVICES) {
  const needs: Readonly<Record<string, Role>> = roles;
  const methods: Readonly<Record<string, AnyMethod>> = service as unknown as Record<string, AnyMethod>;

  test(`${name}: each method requires its role`, async (t) => {
    assert.deepEqual(Object.keys(roles).sort(), Object.keys(service).sort());
    const server = await start(methods, needs);
    t.after(server.close);
    for (const role of CALLER_ROLES) {
      const access = new Access({ tls: { caFile: mutualTls.caFile }, token: tokenOf(role) });
      const { credentials, options } = access.channel(server.address);
      const client = new Client(server.address, credentials, options);
      t.after(() => client.close());
      for (const [method, definition] of Object.entries(methods)) {
        const needed = needs[method];
        assert.ok(needed !== undefined, method);
        const refusal = await refusalBy(client, definition);
        if (roleIncludes(role, needed)) assert.equal(refusal, undefined, `${method} as ${role}`);
        else assert.match(refusal ?? "let in", new RegExp(`needs role ${needed}; ${role}er has role ${role}$`), method);
      }
    }
  });
}

test("only an admin removes hosts by force, whichever master is asked", async (t) => {
  const env = createRealEnv();
  const master = {
    replicaId: 1,
    loop: { view: () => undefined, lastPlan: undefined },
    members: () => [],
    certificates: { addPort: () => () => {} },
    store: { leadership: () => ({ leading: false, leaderId: 0, term: 1 }) },
  } as unknown as Master;
  const settings = { electionTicks: 10, heartbeatTicks: 1, snapshotEntries: 10, compactionOverhead: 10 };
  const security = { mutualTls, tokenFile };
  const service = await startAdminService({ env, master, address: "127.0.0.1:0", version: "test", settings, security });
  t.after(service.close);
  const removeAs = async (role: Role, more: object): Promise<string> => {
    const access = new Access({ tls: { caFile: mutualTls.caFile }, token: tokenOf(role) });
    const { credentials, options } = access.channel(service.address);
    const client = new Client(service.address, credentials, options);
    t.after(() => client.close());
    const request = { hostIds: ["h1"], wanted: "removed", ...more };
    const error: unknown = await callUnary(client, MASTER_SERVICE.setHostState, request, { timeoutMs: 20_000 }).then(
      () => undefined,
      (reason: unknown) => reason,
    );
    return isOpError(error) ? `${error.code} ${error.message}` : String(error);
  };
  assert.match(
    await removeAs("operate", { force: true }),
    /DL_ERR_PERMISSION_DENIED .*removing hosts by force needs role admin; operateer has role operate/,
  );
  // Authorised, but this master knows no leader.
  assert.match(await removeAs("operate", {}), /DL_ERR_NOT_LEADER/);
  assert.match(await removeAs("operate", { force: true, dryRun: true }), /DL_ERR_NOT_LEADER/);
  assert.match(await removeAs("operate", { force: true, wanted: "draining" }), /DL_ERR_NOT_LEADER/);
  assert.match(await removeAs("admin", { force: true }), /DL_ERR_NOT_LEADER/);
});

test("a caller without a role may call no method", async (t) => {
  const { status, getPlan } = MASTER_SERVICE as unknown as Record<"status" | "getPlan", AnyMethod>;
  const server = await start({ status, getPlan }, { status: "read" });
  t.after(server.close);
  const { credentials, options } = new Access({ tls: mutualTls }).channel(server.address);
  const client = new Client(server.address, credentials, options);
  t.after(() => client.close());
  assert.equal(await refusalBy(client, status), undefined);
  assert.match((await refusalBy(client, getPlan)) ?? "", /GetPlan needs role of nobody/);
});
