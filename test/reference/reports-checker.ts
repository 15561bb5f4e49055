/** Compares what devices had acknowledged with what has arrived at a destination. */

/** The payload of a `Meter`. */
export interface Report {
  readonly id: string;
  readonly n: number;
}

/** All reports in a value. Each destination wraps them in its own way. */
export function findReports(value: unknown): readonly Report[] {
  if (typeof value !== 'object' || value === null) return [];
  const { id, n } = value as Partial<Record<keyof Report, unknown>>;
  return typeof id === 'string' && typeof n === 'number' ? [{ id, n }] : Object.values(value).flatMap(findReports);
}

/** Names each expected report that has not arrived. Delivery is at least once, so a repetition is no fault. */
export function findMissing(expected: readonly Report[], arrived: readonly Report[]): readonly string[] {
  const names = new Set(arrived.map(reportToName));
  return expected.map(reportToName).filter((name) => !names.has(name));
}

function reportToName({ id, n }: Report): string {
  return `${id}/${n}`;
}
