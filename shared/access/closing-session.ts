/** Lets the open calls of a connection finish after either side has announced that it accepts no new calls. */
import type { Http2Session } from "node:http2";

/** The part of an HTTP/2 session that grpc-js uses for its keepalive pings. */
export interface PingableSession {
  ping(done: (error: Error | null) => void): boolean;
}

/**
 * Keeps pings working on an HTTP/2 session that is closing. Node fails every ping of such a session, and grpc-js then
 * destroys the session with its calls (grpc-node issue 3068). So an empty SETTINGS frame is sent in place of the ping,
 * because the peer must acknowledge that frame too.
 */
export function keepPingsWorkingWhileClosing(session: Http2Session): void {
  const pinging: PingableSession = session;
  const ping = pinging.ping.bind(session);
  pinging.ping = (done) => {
    if (!session.closed) return ping(done);
    session.settings({}, done);
    return true;
  };
}
