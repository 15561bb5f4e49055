/** Returns the zone if all entries are the same zone, and otherwise `undefined`. */
export function findOnlyZone(zones: readonly (string | undefined)[]): string | undefined {
  return zones.every((zone) => zone === zones[0]) ? zones[0] : undefined;
}

/**
 * Moves the first item of each zone other than `own` to the front, and otherwise preserves the order. Items without a
 * zone are never moved to the front.
 */
export function spreadOverZones<T>(
  all: readonly T[],
  own: string | undefined,
  zoneOf: (one: T) => string | undefined,
): T[] {
  const seen = new Set([undefined, own]);
  const [first, rest]: [T[], T[]] = [[], []];
  for (const one of all) {
    const zone = zoneOf(one);
    (seen.has(zone) ? rest : first).push(one);
    seen.add(zone);
  }
  return first.concat(rest);
}
