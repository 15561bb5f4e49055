/** A value as one line of JSON. Bytes become base64, maps and sets arrays, and big integers texts. */
export function toJson(value: unknown): string {
  // The result of a method that returns nothing.
  if (value === undefined) return 'null';
  return JSON.stringify(value, function replace(this: Readonly<Record<string, unknown>>, key, one: unknown) {
    // Node's own class for bytes has `toJSON`, which has run by now.
    const given = typeof one === 'object' ? this[key] : one;
    if (given instanceof Uint8Array) return { base64: bytesToBase64(given) };
    if (one instanceof Map || one instanceof Set) return [...one];
    return typeof one === 'bigint' ? one.toString() : one;
  });
}

const digits = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/';

function bytesToBase64(bytes: Uint8Array): string {
  const parts: string[] = [];
  for (let at = 0; at < bytes.length; at += 3) {
    const [first = 0, second = 0, third = 0] = bytes.subarray(at, at + 3);
    const bits = (first << 16) | (second << 8) | third;
    const left = bytes.length - at;
    parts.push(
      digits.charAt(bits >> 18),
      digits.charAt((bits >> 12) & 63),
      left > 1 ? digits.charAt((bits >> 6) & 63) : '=',
      left > 2 ? digits.charAt(bits & 63) : '=',
    );
  }
  return parts.join('');
}
