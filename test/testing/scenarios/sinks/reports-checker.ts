/**
 * The check of the `reports` simulation scenario. A report is a message from a device, with a unique name here. A sink
 * is a stream, rule or bridge that selects the report's topic. Once the device has its acknowledgement, the report must
 * reach every sink, whatever fails afterwards.
 */

/** A report, as seen by the device that sent it. */
export interface SentReport {
  readonly name: string;
  readonly isAcknowledged: boolean;
  /**
   * How often the broker may have received the report as a new message. It exceeds 1 only after a reconnect, and never
   * at QoS 2.
   */
  readonly sendsMax: number;
}

/** The names of the reports at each sink, including duplicates. */
export interface SinkContents {
  readonly records: readonly string[];
  readonly alarms: readonly string[];
  /** The outputs of a second rule, which consumes the alarms. */
  readonly tickets: readonly string[];
  /** The reports that the bridge's server received, once for each distinct message id. */
  readonly bridged: readonly string[];
}

/**
 * Checks that each acknowledged report is at every sink, that none is there more often than its device sent it, and
 * that each has at most one alarm.
 */
export function findReportErrors(sent: readonly SentReport[], contents: SinkContents): string[] {
  const faults: string[] = [];
  const names = new Set(sent.map(({ name }) => name));
  for (const sink of ['records', 'alarms', 'tickets', 'bridged'] as const) {
    const counts = new Map<string, number>();
    for (const name of contents[sink]) counts.set(name, (counts.get(name) ?? 0) + 1);
    for (const name of counts.keys()) if (!names.has(name)) faults.push(`${sink}: nobody has sent ${name}`);
    for (const { name, isAcknowledged, sendsMax } of sent) {
      const count = counts.get(name) ?? 0;
      const countMax = sink === 'alarms' || sink === 'tickets' ? 1 : sendsMax;
      if (isAcknowledged && count === 0) faults.push(`${sink}: the acknowledged report ${name} is missing`);
      if (count > countMax) faults.push(`${sink}: report ${name} is there ${count} times`);
    }
  }
  return faults;
}
