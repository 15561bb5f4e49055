type Labels = Readonly<Record<string, string>>;

/** Matches the headings that spreadsheets commonly use for the name column. */
const otherSpelling = /^(?:display|device)?[ _-]?name$/i;

/** Returns the label that holds the display name of a device, or would get it. The name has no field of its own. */
export function toNameLabel(labels: Labels = {}): string {
  return Object.hasOwn(labels, 'name')
    ? 'name'
    : (Object.keys(labels).find((label) => otherSpelling.test(label)) ?? 'name');
}

/** The human-readable name of a device. */
export function findDisplayName(labels: Labels = {}): string | undefined {
  return labels[toNameLabel(labels)];
}

/** All labels except the display name. */
export function listOtherLabels(labels: Labels = {}): readonly (readonly [name: string, text: string])[] {
  const nameLabel = toNameLabel(labels);
  return Object.entries(labels).filter(([name]) => name !== nameLabel);
}
