/**
 * A lenient `parseExactJson` for JSON from devices and other systems. Trailing NUL characters are ignored, and `NaN`
 * and `Infinity`, which C and Python write, become `null`.
 */
export function parseJson(input: string, depthMax = 1000): unknown {
  // Firmware in C often sends the NUL terminator of its string, or its whole zero-padded buffer.
  let end = input.length;
  while (end > 0 && input.charCodeAt(end - 1) === 0) end -= 1;
  // Trim only objects and arrays: a binary payload such as 0x31 0x00 must not parse as a number.
  const text = end < input.length && /^\s*[[{]/.test(input) ? input.slice(0, end) : input;
  try {
    return parseExactJson(text, depthMax);
  } catch (error) {
    // Repair only objects and arrays. A bare `nan` is ordinary text, and stays an error.
    if (error instanceof RangeError || !/^\s*[[{]/.test(text) || !/nan|inf/i.test(text)) throw error;
    const repaired = replaceBareTokens(text, (word) => (/^-?(?:nan|inf|infinity)$/i.test(word) ? 'null' : word));
    return parseExactJson(repaired, depthMax);
  }
}

/**
 * Parses JSON without rounding integers: an integer above 2^53 becomes a string. `shouldQuote` receives the source text
 * of each number, and decides whether it becomes a string. Throws a `SyntaxError` for invalid JSON, and a `RangeError`
 * for nesting deeper than `depthMax`.
 */
export function parseExactJson(
  text: string,
  depthMax = 1000,
  shouldQuote: (word: string) => boolean = isLongInteger,
): unknown {
  const value: unknown = JSON.parse(text);
  if (!hasLargeNumber(value, depthMax)) return value;
  // The first parse proved that the text is valid JSON, so every token outside a string is a value and can be quoted.
  return JSON.parse(replaceBareTokens(text, (word) => (shouldQuote(word) ? `"${word}"` : word)));
}

/**
 * Whether a long integer would get different digits as a `number`. This is never true for a double that
 * `JSON.stringify` wrote, such as 1e18.
 */
export function losesDigits(text: string): boolean {
  return isLongInteger(text) && String(Number(text)) !== text;
}

/** Whether a string is an integer outside the safe range of a `number`. */
export function isLongInteger(text: string): boolean {
  return /^-?[1-9]\d{15,}$/.test(text) && !Number.isSafeInteger(Number(text));
}

/**
 * Whether parsed JSON contains a number above 2^53. Walking the value is cheaper than searching the source for digits.
 * Throws a `RangeError` for nesting deeper than `depthLeft`.
 */
function hasLargeNumber(value: unknown, depthLeft: number): boolean {
  if (typeof value === 'number') return Math.abs(value) > Number.MAX_SAFE_INTEGER;
  if (!isContainer(value)) return false;
  if (depthLeft === 0) throw new RangeError('the JSON is nested too deeply');
  // Do not return at the first match, because the depth of the whole value must be checked.
  let isFound = false;
  if (Array.isArray(value)) {
    for (const item of value) if (hasLargeNumber(item, depthLeft - 1)) isFound = true;
  } else for (const name in value) if (hasLargeNumber(value[name], depthLeft - 1)) isFound = true;
  return isFound;
}

function isContainer(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null;
}

/** Applies `replace` to each bare token (a number or keyword) outside of string literals. */
function replaceBareTokens(json: string, replace: (word: string) => string): string {
  let isInString = false;
  return json.replaceAll(/\\[^]|"|[\w.+-]+/g, (token) => {
    if (token === '"') isInString = !isInString;
    return isInString || token === '"' ? token : replace(token);
  });
}
