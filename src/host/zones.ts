import type { Membership } from '../cluster/membership/api.js';
import type { SharedTable } from '../cluster/table/api.js';
import { bytesToText, textToBytes } from '../core/text.js';

/** Unlike the tags of a node, a row of the table `placement` is known before the node takes part in a role. Earlier releases ignore it. */
const zoneRow = 'zone';

/** Gives the zone of a member; `undefined` if it has no tag `zone`, or an earlier release. */
export type ZoneOf = (node: string) => string | undefined;

/** Tells the other nodes the zone of this one. */
export function announceZone(table: SharedTable, tags: Readonly<Record<string, string>>): void {
  const { zone = '' } = tags;
  if (zone !== '') table.set(zoneRow, textToBytes(zone));
}

/** `tags` are those of this node. */
export function createZoneOf(
  membership: Pick<Membership, 'self' | 'findMember'>,
  table: SharedTable,
  { zone: own = '' }: Readonly<Record<string, string>>,
): ZoneOf {
  return (node) => {
    if (node === membership.self.name) return own === '' ? undefined : own;
    const member = membership.findMember(node);
    const row = member && table.rowsOf(member).get(zoneRow);
    return row && bytesToText(row);
  };
}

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
