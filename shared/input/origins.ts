/** Origins of web pages and names of hosts, as browsers send them. Functions return undefined for invalid text. */

/** Describes what `parseOrigin` accepts, for error messages. */
export const ORIGIN_FORMAT_HINT = "an origin without path or wildcard, such as https://shop.example";
/** Describes what `parseHostName` accepts, for error messages. */
export const HOST_NAME_FORMAT_HINT = "a host name without scheme or wildcard, such as objects.shop.example";

/**
 * Returns the origin in lower case and without its default port. Any scheme is accepted, because native apps use custom
 * ones.
 */
export function parseOrigin(text: string): string | undefined {
  if (!/^[a-z][a-z\d+.-]*:\/\/[^\s/\\?#@*,]+\/?$/i.test(text) || !URL.canParse(text)) return undefined;
  const { protocol, host } = new URL(text);
  return `${protocol}//${host.toLowerCase()}`;
}

/** Returns the name in lower case and in ASCII. A port is dropped, because it says nothing about who owns the name. */
export function parseHostName(text: string): string | undefined {
  const origin = parseOrigin(`http://${text}`);
  return origin === undefined ? undefined : new URL(origin).hostname;
}
