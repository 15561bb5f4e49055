/**
 * Says whether a node takes part in *placement*, which spreads partitioned state over the nodes. Each node writes the
 * row `node` of the replicated table `placement`, including a minimal node (`scalebus/core`). Its two bytes are this
 * version, and 1 if the node takes part. The other rows are in `state/placement/placement-rows.ts`.
 */

const rowVersion = 1;

/** The capability with which a node announces, in the handshake of each link, that it can take part in placement. */
export const placementCapability = 'placement';

/** The row that says whether a node takes part. Every node of this release has it. */
export const nodeRow = 'node';

/** The value of the row `node`. */
export function nodeRowValue(isParticipating: boolean): Uint8Array {
  return Uint8Array.of(rowVersion, isParticipating ? 1 : 0);
}

/** Reads the value of the row `node`. */
export function takesPart(value: Uint8Array | undefined): boolean {
  return value?.[1] === 1;
}
