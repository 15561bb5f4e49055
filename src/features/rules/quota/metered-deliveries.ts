import type { BusEvent } from '../../../cluster/bus/api.ts';
import { tenantTurnsOf } from '../../../cluster/bus/tenant-turns.ts';
import type { RuleRunnerDeps } from '../runner-options.ts';

type Bus = RuleRunnerDeps['bus'];

/**
 * Wraps a bus so that each event for a tenant's rule counts against that tenant's share of an event loop turn, even if
 * it is queued or dropped. It is not charged to the tenant's CPU budget for expressions, because a flood of events
 * would otherwise leave none for alarms.
 */
export function meterDeliveries(bus: Bus, clock: RuleRunnerDeps['clock'], tenant: string): Bus {
  const turns = tenantTurnsOf(clock);
  return {
    ...bus,
    subscribe: (patterns, handler, options) => {
      const meteredHandler = (event: BusEvent): unknown => {
        turns.count(tenant, 1);
        return handler(event);
      };
      return bus.subscribe(patterns, meteredHandler, options);
    },
  };
}
