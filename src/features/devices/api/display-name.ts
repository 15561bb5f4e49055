type Labels = Readonly<Record<string, string>>;

/** The titles that spreadsheets give the column of names. */
const otherSpelling = /^(?:display|device)?[ _-]?name$/i;

/** The label that holds the display name of a device, or would get it. It is a label, because an earlier release drops the unknown fields of an entry. */
export function toNameLabel(labels: Labels = {}): string {
  return Object.hasOwn(labels, 'name')
    ? 'name'
    : (Object.keys(labels).find((one) => otherSpelling.test(one)) ?? 'name');
}

/** The name of a device for people. */
export function findDisplayName(labels: Labels = {}): string | undefined {
  return labels[toNameLabel(labels)];
}

/** The labels beside the display name. */
export function listOtherLabels(labels: Labels = {}): readonly (readonly [name: string, text: string])[] {
  const own = toNameLabel(labels);
  return Object.entries(labels).filter(([name]) => name !== own);
}
