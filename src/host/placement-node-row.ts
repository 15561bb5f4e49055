/**
 * The row `node` of the table `placement`: u8 version, u8 1 if the node takes part in placement. Every node writes it,
 * including a node of `scalebus/core`. The other rows are in `state/placement/placement-rows.ts`.
 */

const rowVersion = 1;

/** The capability with which a node announces in its hello that it can take part in placement. */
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
