/** Parsing of query parameters. */
import { OpError } from "../../../shared/errors.js";

/** Parses a query parameter. Throws DL_ERR_INVALID_ARGUMENT if the text is not a safe non-negative integer. */
export function parseWholeNumberParam(what: string, text: string): number {
  const value = Number(text);
  if (/^\d{1,16}$/.test(text) && Number.isSafeInteger(value)) return value;
  throw new OpError("DL_ERR_INVALID_ARGUMENT", `${what} is ${JSON.stringify(text)}, expected a whole number`);
}

/** Splits a search into its words, in lower case. */
export function parseSearchParam(text: string): string[] {
  return text.toLowerCase().match(/\S+/g) ?? [];
}
