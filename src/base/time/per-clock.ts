import type { Clock } from '../clock.js';

/** Returns a function that gives the one value of a clock, and makes it at the first call. Each node has its own clock, so all its parts share that value. */
export function perClock<Value extends object>(create: (clock: Clock) => Value): (clock: Clock) => Value {
  const values = new WeakMap<Clock, Value>();
  return (clock) => {
    let value = values.get(clock);
    if (value === undefined) values.set(clock, (value = create(clock)));
    return value;
  };
}
