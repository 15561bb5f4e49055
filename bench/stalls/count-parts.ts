/** The items, fields, characters or bytes of a value, by which the bench sees that all of it has arrived. */
export function countParts(value: unknown): number {
  if (typeof value === 'string' || Array.isArray(value) || value instanceof Uint8Array) return value.length;
  return value instanceof Map ? value.size : Object.keys(value ?? {}).length;
}
