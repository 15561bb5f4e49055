/** What a device knows of its report. */
export interface SentReport {
  readonly name: string;
  readonly isAcknowledged: boolean;
  /** How often the broker may have got it as a new message: more than once only after a reconnect, and never at QoS 2. */
  readonly sendsMax: number;
}

/** The names of the reports that each sink has, with all repetitions. */
export interface TakenReports {
  readonly records: readonly string[];
  readonly alarms: readonly string[];
  /** What a second rule has made of the alarms. */
  readonly tickets: readonly string[];
  /** The different ids under which the server of the bridge got them. */
  readonly bridged: readonly string[];
}

/** Each acknowledged report is at every sink. None is there more often than its device has sent it, and each has at most one alarm. */
export function findReportFaults(sent: readonly SentReport[], taken: TakenReports): string[] {
  const faults: string[] = [];
  const names = new Set(sent.map(({ name }) => name));
  for (const place of ['records', 'alarms', 'tickets', 'bridged'] as const) {
    const counts = new Map<string, number>();
    for (const name of taken[place]) counts.set(name, (counts.get(name) ?? 0) + 1);
    for (const name of counts.keys()) if (!names.has(name)) faults.push(`${place}: nobody has sent ${name}`);
    for (const { name, isAcknowledged, sendsMax } of sent) {
      const count = counts.get(name) ?? 0;
      const countMax = place === 'alarms' || place === 'tickets' ? 1 : sendsMax;
      if (isAcknowledged && count === 0) faults.push(`${place}: the acknowledged report ${name} is missing`);
      if (count > countMax) faults.push(`${place}: report ${name} is there ${count} times`);
    }
  }
  return faults;
}
