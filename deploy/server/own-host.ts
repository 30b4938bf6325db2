/**
 * The streams that carry calls between a client and a host in one process. Two in-memory streams replace gRPC and its
 * socket, and the code on both sides is the same as with a socket.
 *
 * Invariants: a message is encoded and decoded as on the wire, so the two sides share no object. A message arrives
 * after its sender has returned, and outside of the sender's async context.
 */
import { Duplex } from "node:stream";
import type { NodeHost } from "../../nodehost/index.js";
import type { OwnHost } from "../../shared/access/index.js";
import { createEmptyAsyncContext } from "../../shared/patches/empty-context.js";
import { CALLS_STREAM_METHOD, errorToGrpcStatus } from "../../shared/wire/index.js";

/**
 * Returns an in-memory connection to a host in this process. Returns undefined if the host must check the certificate
 * of each caller, because that check needs a real TLS connection.
 */
export function createInProcessHostConnection({
  apiAddress,
  serveLocal,
}: Pick<NodeHost, "apiAddress" | "serveLocal">): OwnHost | undefined {
  if (serveLocal === undefined) return undefined;
  return {
    address: apiAddress,
    openCalls(metadata) {
      const client: Duplex = streamTo(
        () => host,
        CALLS_STREAM_METHOD.requestSerialize,
        CALLS_STREAM_METHOD.requestDeserialize,
      );
      const host: Duplex = streamTo(
        () => client,
        CALLS_STREAM_METHOD.responseSerialize,
        CALLS_STREAM_METHOD.responseDeserialize,
      );
      serveLocal(Object.assign(host, { metadata }));
      return Object.assign(client, { cancel: () => void host.emit("cancelled") });
    },
  };
}

/**
 * Creates one end of the in-memory stream. It needs no backpressure: the host's flow-control window limits the calls in
 * flight, and the client reads every answer immediately.
 */
function streamTo<T>(peer: () => Duplex, encode: (message: T) => Buffer, decode: (bytes: Buffer) => T): Duplex {
  const context = createEmptyAsyncContext();
  return new Duplex({
    objectMode: true,
    read() {},
    write(message: T, _encoding, done) {
      context.runInAsyncScope(process.nextTick, process, () => {
        let copy: T;
        try {
          copy = decode(encode(message));
        } catch (error) {
          // As in gRPC, an error in encoding or decoding ends the stream, and does not crash the process.
          const failure = Object.assign(new Error(), errorToGrpcStatus(error));
          peer().destroy(failure);
          return done(failure);
        }
        peer().push(copy);
        done();
      });
    },
    final(done) {
      peer().push(null);
      done();
    },
  });
}
