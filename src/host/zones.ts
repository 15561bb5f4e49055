/**
 * Makes each node's zone (its tag `zone`, such as a rack or data center) known to the others, so that replicas can be
 * spread over zones.
 */
import type { Membership } from '../cluster/membership/api.ts';
import type { SharedTable } from '../cluster/table/api.ts';
import { bytesToText, textToBytes } from '../base/text.ts';

/**
 * Row of the `placement` table, which is replicated to all nodes, that holds a node's zone. Unlike the node's tags,
 * this row arrives before the rows with which the node offers to hold data. Earlier releases ignore it.
 */
const zoneRow = 'zone';

/**
 * Returns the zone of a member. Returns `undefined` if it has no `zone` tag, and for all members while any of them runs
 * an earlier release.
 */
export type ZoneOf = (node: string) => string | undefined;

/** Announces this node's zone, or that it has none. This MUST be the first row written to the table. */
export function announceZone(table: SharedTable, { zone = '' }: Readonly<Record<string, string>>): void {
  table.set(zoneRow, textToBytes(zone));
}

/**
 * Creates a `ZoneOf` from this node's tags and the zone rows of the others. A node of an earlier release cannot
 * announce its zone. Zones are ignored while there is such a node. Otherwise the first upgraded nodes would be the only
 * ones in distinct zones, and would get all replicas.
 */
export function createZoneOf(
  membership: Pick<Membership, 'self' | 'findMember'>,
  table: Pick<SharedTable, 'rowsOf' | 'nodes'>,
  { zone: localZone = '' }: Readonly<Record<string, string>>,
): ZoneOf {
  const read = (node: string): string => {
    const member = membership.findMember(node);
    const row = member && table.rowsOf(member).get(zoneRow);
    return row === undefined ? '' : bytesToText(row);
  };
  const hasOldNode = (): boolean =>
    table.nodes().some((node) => {
      const rows = table.rowsOf(node);
      return rows.size > 0 && !rows.has(zoneRow);
    });
  return (node) => {
    const zone = node === membership.self.name ? localZone : read(node);
    return zone === '' || hasOldNode() ? undefined : zone;
  };
}
