/** What the devices of the plant report. Report number `n` comes from device `n % devices`. */

/** A warmer boiler has an alarm. */
export const temperatureMax = 80;
const hotEvery = 50;

/** The MQTT topic of a device. */
export function toTopic(device: number): string {
  return `boiler/b${device}/report`;
}

/** The report has its number, so that the store can be checked. */
export function toPayload(n: number, device: number): string {
  const temperature = (device % hotEvery === 0 ? 90 : 20) + (n % 47) / 10;
  return `{"temperature":${temperature},"pressure":1003,"n":${n}}`;
}

/** What a system has kept. */
export interface Kept {
  /** The numbers of its reports. */
  readonly numbers: Iterable<number>;
  /** The devices with an alarm. */
  readonly alarms: readonly string[];
}

/** How many reports were sent, and by how many devices. */
export interface Sent {
  readonly count: number;
  readonly devices: number;
}

/** Throws unless each report is there, and exactly the hot devices have an alarm. */
export function checkKept({ numbers, alarms }: Kept, { count, devices }: Sent): void {
  const found = new Uint8Array(count);
  for (const n of numbers) found[n] = 1;
  const missing = found.reduce((sum, one) => sum + 1 - one, 0);
  if (missing > 0) throw new Error(`${missing} of ${count} reports are not stored, first number ${found.indexOf(0)}`);
  const hot = Array.from({ length: Math.ceil(Math.min(count, devices) / hotEvery) }, (_, at) => `b${at * hotEvery}`);
  if (alarms.toSorted().join() !== hot.toSorted().join()) {
    throw new Error(`${alarms.length} devices have an alarm, but these ${hot.length} are hot: b0, b${hotEvery}, …`);
  }
}
