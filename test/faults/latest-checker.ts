import type { Held } from './history.ts';

/** What a cluster says about one meter, while nobody writes. */
export interface SeenMeter {
  /** Its latest values. */
  readonly properties: Readonly<Record<string, unknown>>;
  readonly hasAlarm: boolean;
}

const reportsOfMeter = 4;
const [cool, hot] = [20, 90];

/** The meter that sends a report. */
export function toMeter(id: number): number {
  return Math.floor(id / reportsOfMeter);
}

/** Each report turns the alarm of its meter over. Half of the meters end hot. */
export function toTemperature(id: number): number {
  return (id + toMeter(id)) % 2 === 0 ? cool : hot;
}

/**
 * A report is held if the latest values are its own or newer ones. The alarm must be that of this report or a newer one too. Both
 * may come from a report that was never acknowledged, so the newest acknowledged report decides.
 */
export function listHeld(meters: readonly SeenMeter[], lastId: number): readonly Held[] {
  return meters.flatMap(({ properties, hasAlarm }, meter) => {
    const all = Array.from({ length: reportsOfMeter }, (_, at) => meter * reportsOfMeter + at);
    const sent = all.filter((id) => id >= 1 && id <= lastId);
    const latest = Number(properties['id'] ?? 0);
    return sent
      .filter((id) => id <= latest)
      .map((id): Held => {
        const held = { id, isReplaced: id < latest };
        if (!sent.includes(latest) || properties['temperature'] !== toTemperature(latest)) {
          return { ...held, lacks: 'latest values of one report' };
        }
        const agrees = sent.some((other) => other >= id && (toTemperature(other) === hot) === hasAlarm);
        return agrees ? held : { ...held, lacks: hasAlarm ? 'end of its alarm' : 'alarm' };
      });
  });
}
