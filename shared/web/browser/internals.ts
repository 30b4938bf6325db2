/**
 * What `drumline/react` needs of the client beyond its public API. The symbols come from `Symbol.for`, because the
 * client may be a separate bundle: the file that `attach` serves. That file may be of version 0.4, which has only
 * `ORIGIN`.
 */

/** A property of each handle that identifies its object. Two handles of one object are not the same value. */
export const ORIGIN = Symbol.for("drumline.origin");

export interface Origin<Client> {
  readonly client: Client;
  readonly type: string;
  readonly key: string;
}

/** A property of the client. It is true from the state `refused` until the next connection is open. */
export const IS_LOGGED_OUT = Symbol.for("drumline.isLoggedOut");

/**
 * A listener that the hooks set on a `follow` loop. It gets the loop's position as a cursor after each reply, even after
 * a reply without rows, which the loop itself does not show.
 */
export const ON_POSITION = Symbol.for("drumline.onPosition");

export interface PositionListener {
  [ON_POSITION]?: (cursor: string) => void;
}
