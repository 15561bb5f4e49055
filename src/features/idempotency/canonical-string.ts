/**
 * Serializes data canonically: equal data gives the same string, whatever the order of its fields. Hashes of these
 * strings are stored, so the format MUST NOT change.
 */
export function toCanonicalString(value: unknown, hash: (bytes: Uint8Array) => string): string {
  if (typeof value === 'string') return JSON.stringify(value);
  if (typeof value === 'bigint') return `${value}n`;
  if (typeof value !== 'object' || value === null) return String(value);
  if (Array.isArray(value)) return `[${value.map((item) => toCanonicalString(item, hash)).join()}]`;
  const tag = Object.prototype.toString.call(value);
  if (tag === '[object Date]') return `${tag}${Number(value)}`;
  if (value instanceof Map || value instanceof Set) return tag + toCanonicalString([...value], hash);
  if (value instanceof ArrayBuffer) return tag + hash(new Uint8Array(value));
  if (ArrayBuffer.isView(value)) return tag + hash(new Uint8Array(value.buffer, value.byteOffset, value.byteLength));
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  const encodedFields = fields.map(([name, field]) => `${JSON.stringify(name)}:${toCanonicalString(field, hash)}`);
  return `{${encodedFields.toSorted().join()}}`;
}
