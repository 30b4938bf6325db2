/** Planted bugs in authentication and authorization. No simulation uses certificates, so unit tests must catch them. */
import type { Mutant } from "./mutant.js";

const ACCEPTOR = "nodehost/transport/tls-acceptor.ts";
const TLS = ["nodehost/transport/tls-transport.test.ts"];

export const SECURITY: readonly Mutant[] = [
  {
    id: "stranger-let-in",
    file: ACCEPTOR,
    find: "if (!socket.authorized) {",
    replace: "if (socket.destroyed) {",
    invariant: "a peer with an expired certificate, or one of another CA, takes part",
    quick: false,
    tests: TLS,
  },
  {
    id: "ended-certificate-resumed",
    file: ACCEPTOR,
    find: "if (hasExpired(certificate, env)) {",
    replace: "if (hasExpired(certificate, { wallClockMs: () => 0 })) {",
    invariant: "a host with an expired certificate takes part with an earlier TLS session",
    quick: false,
    tests: TLS,
  },
  {
    id: "client-taken-for-host",
    file: ACCEPTOR,
    find: "if (isHostCertificate(certificate)) return undefined;",
    replace: "if (certificate.raw !== undefined) return undefined;",
    invariant: "a client certificate for the API is accepted for Raft",
    quick: false,
    tests: TLS,
  },
  {
    id: "server-name-not-checked",
    file: "nodehost/transport/tls-link.ts",
    find: "return tls.checkHostName ? checkServerIdentity(name, certificate) : undefined;",
    replace: "return undefined;",
    invariant: "a host can use the identity of another one",
    quick: false,
    tests: TLS,
  },
  {
    id: "client-issues-hosts",
    file: "shared/tls/message-keys.ts",
    find: "    issuer.ca || (authorities.includes(issuer) && isVersion1(issuer));",
    replace: "    issuer.raw.length > 0;",
    invariant: "a certificate that is no CA's issues a host's certificate, whose owner sends requests",
    quick: false,
    tests: ["shared/tls/message-keys.test.ts"],
  },
  {
    id: "signature-not-required",
    file: "shared/bus/signed-bus.ts",
    find: 'if (unverified === "" || this.#options.signatures === "accept") handler(received);',
    replace: 'if (unverified !== UNSIGNED || this.#options.signatures === "accept") handler(received);',
    invariant: "`require` refuses unsigned messages only: a wrong or repeated signature passes",
    quick: false,
    tests: ["shared/bus/signed-bus.test.ts"],
  },
  {
    id: "answer-to-any-request",
    file: "shared/bus/signed-bus.ts",
    find: "  return head.bytes(digestOf(request))",
    replace: "  return head.bytes(digestOf(request.subarray(0, 0)))",
    invariant: "a recorded reply of a master answers a later report",
    quick: false,
    tests: ["shared/bus/signed-bus.test.ts"],
  },
  {
    id: "role-not-compared",
    file: "shared/access/server.ts",
    find: "&& covers(caller.role, role);",
    replace: ";",
    invariant: "every authenticated caller may do everything",
    quick: false,
    tests: ["master/api/admin-permissions.test.ts"],
  },
];
