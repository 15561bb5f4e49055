/**
 * Encodes whether a node takes part in *placement*, which spreads partitioned state over the nodes. Every node, even a
 * minimal one (`scalebus/core`), announces this in the row `node` of a table that is replicated to all nodes. The row
 * has two bytes: `rowVersion`, and then 1 if the node takes part or 0 if not. The other rows of the table are in
 * `state/placement/placement-rows.ts`.
 */

const rowVersion = 1;

/** The row that says whether a node takes part. Every node has it. */
export const nodeRowKey = 'node';

/** The value of the row `node`. */
export function nodeRowValue(isParticipating: boolean): Uint8Array {
  return Uint8Array.of(rowVersion, isParticipating ? 1 : 0);
}

/** Reads the value of the row `node`. */
export function takesPart(value: Uint8Array | undefined): boolean {
  return value?.[1] === 1;
}
