/** A minimal NATS server with TLS, on 127.0.0.1 and a free port. It only supports connecting. */
import { readFileSync } from "node:fs";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { createSecureContext, TLSSocket } from "node:tls";
import type { CertificateFiles } from "../../../shared/access/tls/index.js";

export interface TlsServer {
  readonly port: number;
  /** The distinct server names that clients have sent. */
  readonly names: readonly string[];
  /** The connections that have not completed a handshake. NATS logs an error for each. */
  countUnfinished(): number;
  close(): Promise<void>;
}

const INFO = JSON.stringify({
  server_id: "x",
  version: "2.10.29",
  proto: 1,
  max_payload: 1_000_000,
  tls_required: true,
});
const GREETING = `INFO ${INFO}\r\n`;

/** `handshakeFirst`: send the greeting after the TLS handshake. */
export async function startTlsServer(
  { certFile, keyFile }: CertificateFiles,
  handshakeFirst = false,
): Promise<TlsServer> {
  const secureContext = createSecureContext({ cert: readFileSync(certFile), key: readFileSync(keyFile) });
  const names: string[] = [];
  let unfinished = 0;
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on("error", () => {});
    socket.on("close", () => sockets.delete(socket));
    if (!handshakeFirst) socket.write(GREETING);
    const SNICallback = (name: string, done: (error: null) => void): void => {
      if (!names.includes(name)) names.push(name);
      done(null);
    };
    const secure = new TLSSocket(socket, { isServer: true, secureContext, SNICallback });
    unfinished += 1;
    secure.once("secure", () => {
      unfinished -= 1;
    });
    if (handshakeFirst) secure.write(GREETING);
    // A client that refuses the certificate closes the connection.
    secure.on("error", () => {});
    secure.on("end", () => secure.end());
    secure.on("data", (chunk) => {
      if (chunk.includes("PING")) secure.write("PONG\r\n");
    });
  });
  await new Promise<void>((resolve) => server.listen({ host: "127.0.0.1", port: 0 }, resolve));
  const { port } = server.address() as AddressInfo;
  const close = async (): Promise<void> => {
    const closed = new Promise<void>((resolve) => server.close(() => resolve()));
    for (const socket of sockets) socket.destroy();
    await closed;
  };
  return { port, names, countUnfinished: () => unfinished, close };
}
