/**
 * Helps to keep the replicas of data in different zones. A zone names a group of nodes that can fail together, such as
 * a rack or a data centre. `undefined` stands for a node without a zone.
 */

/** Returns the zone if all entries are the same zone, and otherwise `undefined`. */
export function findOnlyZone(zones: readonly (string | undefined)[]): string | undefined {
  return zones.every((zone) => zone === zones[0]) ? zones[0] : undefined;
}

/**
 * Orders candidates for a replica so that the first ones are in distinct zones. `currentZone` is the zone that already
 * has the data. The first item of each other zone moves to the front, and the order is otherwise preserved. Items
 * without a zone are never moved to the front.
 */
export function spreadOverZones<T>(
  candidates: readonly T[],
  currentZone: string | undefined,
  zoneOf: (one: T) => string | undefined,
): T[] {
  const seen = new Set([undefined, currentZone]);
  const [inNewZones, others]: [T[], T[]] = [[], []];
  for (const one of candidates) {
    const zone = zoneOf(one);
    (seen.has(zone) ? others : inNewZones).push(one);
    seen.add(zone);
  }
  return inNewZones.concat(others);
}
