/** Begins the label that `scalebus restore` gives a copy of a cluster. */
export const restoredLabelStart = 'restored-';

/** True for such a label. A label that a person has chosen may have the same beginning. */
export function isRestoredLabel(label = ''): boolean {
  return /^restored-[0-9a-f]{16}$/.test(label);
}
