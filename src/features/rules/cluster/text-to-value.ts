/**
 * Converts a string to the number or boolean that it spells, if any. `007` and long ids stay strings. `number` is the
 * same string with a decimal point in place of a decimal comma.
 */
export function textToValue(text: string, number: string = text): unknown {
  const plain = number.replace('\u2212', '-');
  if (/^-?(?:0|[1-9]\d{0,14})(?:\.\d+)?(?:e[+-]\d{1,2})?$/i.test(plain)) return Number(plain);
  return /^(?:true|false)$/i.test(text) ? text.toLowerCase() === 'true' : text;
}
