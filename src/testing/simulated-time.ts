import { duration } from '../config/kinds.ts';
import { readArgument } from '../config/method-options.ts';
import type { Duration } from '../config/units.ts';

/** A test may compute the time that is left until some moment, which can be a fraction or already over. */
const simulatedTime = duration({ min: -Infinity, max: Infinity, hasFractions: true });

/** Converts a length of simulated time to milliseconds. Throws `invalid-options`. */
export function readSimulatedTime(time: Duration | number): number {
  return readArgument('the simulated time', simulatedTime, time);
}
