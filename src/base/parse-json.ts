/** Reads JSON of devices and of other systems, like `parseExactJson`. `NaN` and `Infinity`, which C and Python write, become `null`. */
export function parseJson(given: string, depthMax = 1000): unknown {
  // Firmware in C often sends the terminator of its string, or its whole buffer.
  let end = given.length;
  while (end > 0 && given.charCodeAt(end - 1) === 0) end -= 1;
  // Binary payloads such as 0x31 0x00 must not turn into numbers.
  const text = end < given.length && /^\s*[[{]/.test(given) ? given.slice(0, end) : given;
  try {
    return parseExactJson(text, depthMax);
  } catch (error) {
    // Alone, `nan` is a word like others.
    if (error instanceof RangeError || !/^\s*[[{]/.test(text) || !/nan|inf/i.test(text)) throw error;
    const mended = replaceWords(text, (word) => (/^-?(?:nan|inf|infinity)$/i.test(word) ? 'null' : word));
    return parseExactJson(mended, depthMax);
  }
}

/**
 * Reads JSON. An integer above 2^53 becomes a text, because a number would have other digits. Throws a `SyntaxError` for other text, and a
 * `RangeError` above `depthMax` levels. `isQuoted` narrows the integers that become texts.
 */
export function parseExactJson(
  text: string,
  depthMax = 1000,
  isQuoted: (word: string) => boolean = isLongInteger,
): unknown {
  const value: unknown = JSON.parse(text);
  if (!hasLargeNumber(value, depthMax)) return value;
  // The first reading has shown that the text is JSON, so each of these words is a value.
  return JSON.parse(replaceWords(text, (word) => (isQuoted(word) ? `"${word}"` : word)));
}

/** Whether a long integer would have other digits as a `number`. That is never so for a double that `JSON.stringify` has written, such as 1e18. */
export function losesDigits(text: string): boolean {
  return isLongInteger(text) && String(Number(text)) !== text;
}

/** Whether a text is an integer that a `number` cannot hold exactly. */
export function isLongInteger(text: string): boolean {
  return /^-?[1-9]\d{15,}$/.test(text) && !Number.isSafeInteger(Number(text));
}

/** Whether parsed JSON has a number above 2^53. This walk costs less than a search for digits in the text. Throws a `RangeError` beyond `depthLeft` levels. */
export function hasLargeNumber(value: unknown, depthLeft: number): boolean {
  if (typeof value === 'number') return Math.abs(value) > Number.MAX_SAFE_INTEGER;
  if (!isContainer(value)) return false;
  if (depthLeft === 0) throw new RangeError('the JSON is nested too deeply');
  let isFound = false;
  if (Array.isArray(value)) {
    for (const item of value) if (hasLargeNumber(item, depthLeft - 1)) isFound = true;
  } else for (const name in value) if (hasLargeNumber(value[name], depthLeft - 1)) isFound = true;
  return isFound;
}

function isContainer(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null;
}

/** Replaces the numbers and words outside of texts. */
function replaceWords(json: string, replace: (word: string) => string): string {
  let isInText = false;
  return json.replaceAll(/\\[^]|"|[\w.+-]+/g, (token) => {
    if (token === '"') isInText = !isInText;
    return isInText || token === '"' ? token : replace(token);
  });
}
