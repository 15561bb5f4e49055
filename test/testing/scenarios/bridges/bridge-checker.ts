/**
 * The checks of the `bridge` simulation scenario, in which a bridge forwards events to external MQTT servers during
 * faults.
 */
import type { BridgeCounters } from '../../../../src/features/bridges/api.ts';
import type { Arrival } from './sim-target.ts';

/**
 * Checks that no counter of a bridge is negative, and that each message that it has accepted (`taken`) is counted
 * exactly once as delivered, waiting, in flight or dropped.
 */
export function addsUp({ taken, delivered, waiting, inFlight, dropped }: BridgeCounters): boolean {
  const terms = [delivered, waiting, inFlight, ...Object.values(dropped)];
  return terms.every((term) => term >= 0) && taken === terms.reduce((sum, term) => sum + term);
}

/**
 * Checks the messages that have arrived at the servers, whose payloads are increasing numbers, and returns the
 * violations. The numbers in `promised`, whose publish was confirmed, must all arrive. A message may be repeated, but
 * must keep its unique id. With `keepsOrder`, the first arrivals on each topic must be in order.
 */
export function findArrivalViolations(
  arrivals: readonly Arrival[],
  promised: Iterable<number>,
  keepsOrder: boolean,
): string[] {
  const violations: string[] = [];
  const ids = new Map<number, string | undefined>();
  const newest = new Map<string, number>();
  for (const { text, id, packet } of arrivals) {
    const value = Number(text);
    if (ids.has(value)) {
      if (ids.get(value) !== id) violations.push(`the repetition of ${value} has another id`);
      continue;
    }
    ids.set(value, id);
    if (keepsOrder && value < (newest.get(packet.topic) ?? 0)) {
      violations.push(`${value} came too late on ${packet.topic}`);
    }
    newest.set(packet.topic, value);
  }
  if (new Set(ids.values()).size < ids.size) violations.push('two messages have the same id');
  for (const value of promised) if (!ids.has(value)) violations.push(`${value} is lost`);
  return violations;
}
