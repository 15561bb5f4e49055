/** The zone that all of these are in. */
export function findOnlyZone(zones: readonly (string | undefined)[]): string | undefined {
  return zones.every((zone) => zone === zones[0]) ? zones[0] : undefined;
}

/** Moves those to the front, in their order, whose zone is neither `own` nor that of an earlier one. Without zones, nothing moves. */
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
