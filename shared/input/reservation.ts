/** The reservation of a host: one label, such as `pool=big`. The host gets only shards whose rules name that label. */

/** A rule must be able to name the label, so its value has none of the characters that separate rules and filters. */
const RESERVATION = /^([A-Za-z0-9._/-]{1,128})=([^\p{C}\s=;,]{1,100})$/u;

export const RESERVATION_FORMAT_HINT = "one label such as pool=big, without spaces, commas or semicolons";

/** Returns the key and the value of the label, or undefined if the text is not a valid reservation. */
export function parseReservation(text: unknown): { readonly key: string; readonly value: string } | undefined {
  const [, key, value] = (typeof text === "string" && RESERVATION.exec(text)) || [];
  return key === undefined || value === undefined ? undefined : { key, value };
}
