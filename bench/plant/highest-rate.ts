/** The search for the highest rate that a system of the plant holds for a minute. */
import { OverloadError } from './costs.ts';
import type { Load } from './fleet.ts';

/** A warm system, as the search sees it. */
export interface Trials {
  holds(load: Load): Promise<boolean>;
  /** Rejects if a report or an alarm is missing. */
  check(): Promise<void>;
}

/** Runs the work with a new system. */
export type WithTrials = (work: (trials: Trials) => Promise<void>) => Promise<void>;

/** The search tries no lower rate. */
export const rateMin = 100;
const rateStep = 1.25;

/**
 * Climbs in short steps until one fails, and then descends until a rate holds for a minute. After an overload it goes
 * on with a new system. Returns `undefined` if no rate holds.
 */
export async function findHighestRate(firstRate: number, withTrials: WithTrials): Promise<number | undefined> {
  let rate = firstRate;
  let isClimbing = true;
  const search = async (trials: Trials): Promise<void> => {
    if (isClimbing) while (await trials.holds({ rate: rate * rateStep, seconds: 5 })) rate *= rateStep;
    isClimbing = false;
    while (rate >= rateMin && !(await trials.holds({ rate, seconds: 60 }))) rate /= rateStep;
    await trials.check();
  };
  while (rate >= rateMin) {
    try {
      await withTrials(search);
      break;
    } catch (cause) {
      if (!(cause instanceof OverloadError)) throw cause;
      console.error(`the system starts new after an overload (${cause.message})`);
      if (!isClimbing) rate /= rateStep;
      isClimbing = false;
    }
  }
  return rate >= rateMin ? Math.round(rate) : undefined;
}
