import type { BusEvent } from '../../../cluster/bus/api.js';
import { tenantTurnsOf } from '../../../cluster/bus/tenant-turns.js';
import type { RuleRunnerDeps } from '../runner-options.js';

type Bus = RuleRunnerDeps['bus'];

/**
 * Wraps a bus so that each event for a tenant's rule counts against that tenant's time slice, even if it is queued or
 * dropped. It costs no budget steps, because a flood would otherwise leave none for alarms.
 */
export function meterDeliveries(bus: Bus, clock: RuleRunnerDeps['clock'], tenant: string): Bus {
  const turns = tenantTurnsOf(clock);
  return {
    ...bus,
    subscribe: (patterns, handler, options) => {
      const take = (event: BusEvent): unknown => {
        turns.count(tenant, 1);
        return handler(event);
      };
      return bus.subscribe(patterns, take, options);
    },
  };
}
