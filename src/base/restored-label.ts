/**
 * Prefix of the label that `scalebus restore` gives to a restored cluster. A label identifies a cluster: nodes with
 * different labels ignore each other's gossip. A restored cluster has the node names and keys of the original, so it
 * needs a new label to stay separate from it.
 */
export const restoredLabelPrefix = 'restored-';

/**
 * Whether `scalebus restore` generated this label. The prefix alone is no proof, because a user's label may have it
 * too.
 */
export function isRestoredLabel(label = ''): boolean {
  return /^restored-[0-9a-f]{16}$/.test(label);
}
