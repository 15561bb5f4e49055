import type { BridgeCounters } from '../../../features/bridges/api.js';
import type { Arrival } from './sim-target.js';

/** Whether the counters add up, and none is negative. */
export function addsUp({ taken, delivered, waiting, inFlight, dropped }: BridgeCounters): boolean {
  const terms = [delivered, waiting, inFlight, ...Object.values(dropped)];
  return terms.every((term) => term >= 0) && taken === terms.reduce((sum, term) => sum + term);
}

/** The messages are growing numbers. Each promised one has arrived, each has one id of its own, and first arrivals of a topic are in order. */
export function findArrivalFaults(
  arrivals: readonly Arrival[],
  promised: Iterable<number>,
  keepsOrder: boolean,
): string[] {
  const faults: string[] = [];
  const ids = new Map<number, string | undefined>();
  const newest = new Map<string, number>();
  for (const { text, id, packet } of arrivals) {
    const value = Number(text);
    if (ids.has(value)) {
      if (ids.get(value) !== id) faults.push(`the repetition of ${value} has another id`);
      continue;
    }
    ids.set(value, id);
    if (keepsOrder && value < (newest.get(packet.topic) ?? 0)) faults.push(`${value} came too late on ${packet.topic}`);
    newest.set(packet.topic, value);
  }
  if (new Set(ids.values()).size < ids.size) faults.push('two messages have the same id');
  for (const value of promised) if (!ids.has(value)) faults.push(`${value} is lost`);
  return faults;
}
