import type { BusEvent } from '../../../cluster/bus/api.js';
import { tenantTurnsOf } from '../../../cluster/bus/tenant-turns.js';
import type { RuleRunnerDeps } from '../runner-options.js';

type Bus = RuleRunnerDeps['bus'];

/** Each event that a rule of a tenant gets uses up its turn, even if it waits or is dropped. That takes no steps, or a flood would leave none for alarms. */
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
