/**
 * What `drumline/react` needs of the client beyond its public API.
 *
 * The client may come from a separate bundle, the script that `attach` serves, which has its own copy of this module.
 * `Symbol.for` gives both copies the same symbols.
 */

/**
 * The key of the handle property that identifies the handle's object. It is needed because two handles of the same
 * object are different JavaScript values.
 */
export const HANDLE_IDENTITY = Symbol.for("drumline.origin");

/** The client, type and key for which a handle was created. A handle has them under the key `HANDLE_IDENTITY`. */
export interface HandleIdentity<Client> {
  readonly client: Client;
  readonly type: string;
  readonly key: string;
}

/**
 * The key of a boolean property of the client. It becomes true when the server does not know the user (the connection
 * state `refused`), and stays true until the next connection is open.
 */
export const IS_LOGGED_OUT = Symbol.for("drumline.isLoggedOut");

/**
 * The key under which the React hooks set a listener on a `follow` iterator. The listener gets the iterator's position
 * as a cursor after each reply, even after a reply without rows, for which the iterator yields nothing.
 */
export const ON_FOLLOW_POSITION = Symbol.for("drumline.onPosition");

/** A `follow` iterator on which a listener for its position can be set; see `ON_FOLLOW_POSITION`. */
export interface FollowPositionEmitter {
  [ON_FOLLOW_POSITION]?: (cursor: string) => void;
}
