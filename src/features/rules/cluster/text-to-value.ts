/**
 * Converts a string to the number or boolean that it spells, if any. `007` and long ids stay strings. If `text` has a
 * decimal comma, the caller passes the same string with a decimal point as `number`.
 */
export function textToValue(text: string, number: string = text): unknown {
  // U+2212 is the typographic minus sign.
  const plain = number.replace('\u2212', '-');
  if (/^-?(?:0|[1-9]\d{0,14})(?:\.\d+)?(?:e[+-]\d{1,2})?$/i.test(plain)) return Number(plain);
  return /^(?:true|false)$/i.test(text) ? text.toLowerCase() === 'true' : text;
}
