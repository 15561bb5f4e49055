/** A number, `true` or `false` for a text that spells one. `007` and long ids stay texts. `number` is the text with a decimal point. */
export function textToValue(text: string, number: string = text): unknown {
  const plain = number.replace('\u2212', '-');
  if (/^-?(?:0|[1-9]\d{0,14})(?:\.\d+)?(?:e[+-]\d{1,2})?$/i.test(plain)) return Number(plain);
  return /^(?:true|false)$/i.test(text) ? text.toLowerCase() === 'true' : text;
}
