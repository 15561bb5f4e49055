/**
 * Makes each node's zone (its tag `zone`, such as a rack or data center) known to the others, so that replicas can be
 * spread over zones.
 */
import type { Membership } from '../cluster/membership/api.ts';
import type { SharedTable } from '../cluster/table/api.ts';
import { bytesToText, textToBytes } from '../base/text.ts';

/**
 * Row of the `placement` table, which is replicated to all nodes, that holds a node's zone. Unlike the node's tags,
 * this row arrives before the rows with which the node offers to hold data.
 */
const zoneRow = 'zone';

/**
 * Returns the zone of a member. Returns `undefined` if it has no `zone` tag.
 */
export type ZoneOf = (node: string) => string | undefined;

/** Announces this node's zone, or that it has none. This MUST be the first row written to the table. */
export function announceZone(table: SharedTable, { zone = '' }: Readonly<Record<string, string>>): void {
  table.set(zoneRow, textToBytes(zone));
}

/**
 * Creates a `ZoneOf` from this node's tags and the zone rows of the others.
 */
export function createZoneOf(
  membership: Pick<Membership, 'self' | 'findMember'>,
  table: Pick<SharedTable, 'rowsOf'>,
  { zone: localZone = '' }: Readonly<Record<string, string>>,
): ZoneOf {
  const read = (node: string): string => {
    const member = membership.findMember(node);
    const row = member && table.rowsOf(member).get(zoneRow);
    return row === undefined ? '' : bytesToText(row);
  };
  return (node) => {
    const zone = node === membership.self.name ? localZone : read(node);
    return zone === '' ? undefined : zone;
  };
}
