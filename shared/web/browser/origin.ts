/** How `drumline/react` learns which object a handle stands for. Two handles of one object are not the same value. */

/** A property of each handle. It is registered, because the client may be the file that `attach` serves. */
export const ORIGIN = Symbol.for("drumline.origin");

export interface Origin<Client> {
  readonly client: Client;
  readonly type: string;
  readonly key: string;
}
