/** Decides how often each contender is measured in a case, within the time budget. */
import type { Entry } from '../contender.ts';

/** What a schedule goes by. */
export interface ScheduleOptions {
  /** The rounds of scalebus and of the contenders that a goal names. */
  readonly rounds: number;
  /** scalebus, the limit, and the contenders that a goal names. Without a budget: all contenders. */
  readonly isMain: (entry: Entry) => boolean;
  /** The budget excludes no contender, because the report names the best of this case. */
  readonly isWhole: boolean;
  /** Seconds that the case should take; `undefined` means no limit. */
  readonly budgetSeconds: number | undefined;
  /** Seconds since the case began. */
  readonly elapsedSeconds: () => number;
}

/** One measurement to make. */
export interface Turn {
  readonly entry: Entry;
  /** From 1. */
  readonly round: number;
}

/** A median of fewer rounds is not reliable. */
export const roundsMin = 3;

/**
 * Yields the measurements of a case one by one, so that the elapsed time can decide about the next one. Without a
 * budget, all contenders run in every round. With a budget, the contenders of goals run at least three rounds. The
 * others run one round at the end if time is left. If the case needs all contenders, they run before the second round.
 */
export function* turnsOf(entries: readonly Entry[], options: ScheduleOptions): Generator<Turn> {
  const { rounds, isMain, isWhole, budgetSeconds = Number.POSITIVE_INFINITY, elapsedSeconds } = options;
  const main = options.budgetSeconds === undefined ? entries : entries.filter(isMain);
  const others = entries.filter((entry) => !main.includes(entry));
  const least = Math.min(roundsMin, rounds);
  for (let round = 1; round <= rounds; round += 1) {
    if (round > least && elapsedSeconds() >= budgetSeconds) break;
    for (const entry of main) yield { entry, round };
    if (round === 1 && isWhole) for (const entry of others) yield { entry, round };
  }
  if (isWhole) return;
  for (const entry of others) {
    if (elapsedSeconds() >= budgetSeconds) return;
    yield { entry, round: 1 };
  }
}

/** Divides the remaining time by weight, and returns the next share. */
export function nextShare(leftSeconds: number, weight: number, weightsLeft: number): number {
  return Math.max(0, leftSeconds) * (weightsLeft === 0 ? 1 : weight / weightsLeft);
}
