import type { Membership } from '../cluster/membership/api.js';
import type { SharedTable } from '../cluster/table/api.js';
import { bytesToText, textToBytes } from '../base/text.js';

/** Unlike the tags of a node, a row of the table `placement` is known before the node takes part in a role. Earlier releases ignore it. */
const zoneRow = 'zone';

/** Gives the zone of a member; `undefined` if it has no tag `zone`, and for all members while one of them has an earlier release. */
export type ZoneOf = (node: string) => string | undefined;

/** Tells the other nodes the zone of this one, or that it has none. It MUST be the first row of the table. */
export function announceZone(table: SharedTable, { zone = '' }: Readonly<Record<string, string>>): void {
  table.set(zoneRow, textToBytes(zone));
}

/**
 * `tags` are those of this node. A node of an earlier release cannot tell its zone. If zones counted beside it, the first upgraded nodes would get
 * all replicas.
 */
export function createZoneOf(
  membership: Pick<Membership, 'self' | 'findMember'>,
  table: Pick<SharedTable, 'rowsOf' | 'nodes'>,
  { zone: own = '' }: Readonly<Record<string, string>>,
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
    const zone = node === membership.self.name ? own : read(node);
    return zone === '' || hasOldNode() ? undefined : zone;
  };
}
