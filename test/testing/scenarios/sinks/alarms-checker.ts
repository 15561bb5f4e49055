/** The reports of one device, in order. `true` means too hot. */
export interface DeviceReports {
  readonly name: string;
  readonly acknowledged: readonly boolean[];
  /** Number of unacknowledged reports after the acknowledged ones. Each may or may not have taken effect. */
  readonly unacknowledgedCount: number;
}

/**
 * The check of the `alarms` simulation scenario, in which devices report whether they are too hot and a rule keeps one
 * alarm for each. The alarm must be raised or cleared once for each change in the device's acknowledged reports.
 * `changes` has the device name of each alarm change that occurred.
 */
export function findAlarmErrors(devices: readonly DeviceReports[], changes: readonly string[]): string[] {
  return devices.flatMap(({ name, acknowledged, unacknowledgedCount }) => {
    const expected = acknowledged.filter((isHot, at) => isHot !== (acknowledged[at - 1] ?? false)).length;
    const count = changes.filter((device) => device === name).length;
    if (count < expected) return `the alarm of ${name} has missed ${expected - count} of ${expected} changes`;
    return count > expected + unacknowledgedCount
      ? `the alarm of ${name} has changed ${count} times, and its reports ${expected} times`
      : [];
  });
}
