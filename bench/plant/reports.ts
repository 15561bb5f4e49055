/** What the devices of the plant report. Report number `n` comes from device `n % devices`. */

/** A warmer boiler has an alarm. */
export const temperatureMax = 80;
const hotEvery = 50;

/** The product and the rule, as YAML. */
export const productAndRule: string = `
kind: product
name: boiler
properties:
  temperature: { type: number, unit: Cel, min: -40, max: 150 }
  pressure: { type: number }
  n: { type: integer }
---
kind: rule
name: hot
from: /device/boiler/{device}/message/property/report
each: device
alarm: { raise: value.properties.temperature > ${temperatureMax} }
`;

/** The same with the stream. */
export const plant: string = `${productAndRule}---
kind: stream
name: reports
topics: [/device/*/*/message/property/report]
`;

/** The MQTT topic of a device. */
export function toTopic(device: number): string {
  return `boiler/b${device}/report`;
}

/** The report has its number, so that the store can be checked. Each fiftieth device is hot, beginning with `firstHot`. */
export function toPayload(n: number, device: number, firstHot = 0): string {
  const temperature = (device % hotEvery === firstHot ? 90 : 20) + (n % 47) / 10;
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
  /** As in the last report of each device. */
  readonly firstHot: number;
}

/** How many reports were sent, and the numbers of those without an acknowledgement. */
export interface Given {
  readonly count: number;
  /** Connections that a node has ended or refused. */
  readonly broken: number;
  readonly open: readonly number[];
}

/** Throws unless each report is there, and exactly the hot devices have an alarm. */
export function checkKept({ numbers, alarms }: Kept, { count, devices, firstHot }: Sent): void {
  checkNumbers(numbers, count, 'stored');
  const length = Math.ceil((Math.min(count, devices) - firstHot) / hotEvery);
  const hot = Array.from({ length }, (_, at) => `b${firstHot + at * hotEvery}`);
  if (alarms.toSorted().join() !== hot.toSorted().join()) {
    const examples = hot.slice(0, 2).join(', ');
    throw new Error(`${alarms.length} devices have an alarm, but these ${hot.length} are hot: ${examples}, …`);
  }
}

/** Throws unless each number below `count` is there. `place` ends the sentence "the reports are not …". */
export function checkNumbers(numbers: Iterable<number>, count: number, place: string): void {
  const found = new Uint8Array(count);
  for (const n of numbers) found[n] = 1;
  const missing = found.reduce((sum, one) => sum + 1 - one, 0);
  if (missing > 0) throw new Error(`${missing} of ${count} reports are not ${place}, first number ${found.indexOf(0)}`);
}
