import type { Clock } from '../clock.ts';

/**
 * Returns a getter for a lazily created singleton per clock. Each node has its own clock, so all components of a node
 * share the value.
 */
export function perClock<Value extends object>(create: (clock: Clock) => Value): (clock: Clock) => Value {
  const values = new WeakMap<Clock, Value>();
  return (clock) => {
    let value = values.get(clock);
    if (value === undefined) values.set(clock, (value = create(clock)));
    return value;
  };
}
