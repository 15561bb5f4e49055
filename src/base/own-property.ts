/** Looks up an own property. The name is untrusted, and may be `constructor`. */
export function findOwn<T>(table: Readonly<Record<string, T>> | undefined, name: string): T | undefined {
  return table !== undefined && Object.hasOwn(table, name) ? table[name] : undefined;
}
