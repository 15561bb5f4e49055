import { after, type Clock } from '../../../base/clock.ts';
import { WindowLimit } from '../../../base/time/rate-limit.ts';
import type { RuleActivity } from '../rule-view.ts';
import type { OfferActivity } from './watch-rule.ts';

/**
 * Limits the rate of a tap, which is the live trace of a rule in `scalebus rule tap` and the console. A busy rule
 * produces far more entries than a viewer can take. Each entry is passed to `offer`, and only some are created and
 * sent.
 */
export interface TapLimit {
  readonly offer: OfferActivity;
  readonly stop: () => void;
}

interface TapParts {
  readonly clock: Clock;
  readonly shorten: (activity: RuleActivity) => RuleActivity;
  readonly send: (activity: RuleActivity) => void;
}

const entriesMax = 200;
const periodMs = 1000;

/** Sends the first 200 entries of each second, and a count of the omitted ones. */
export function createExcerpt({ clock, shorten, send }: TapParts): TapLimit {
  const budget = new WindowLimit(entriesMax, periodMs);
  let omittedCount = 0;
  return {
    offer: (create) => {
      if (!budget.take(clock.now())) return void (omittedCount += 1);
      if (omittedCount > 0) send({ kind: 'omitted', atMs: clock.wallMs(), count: omittedCount });
      omittedCount = 0;
      return send(shorten(create()));
    },
    stop: () => undefined,
  };
}

/**
 * Once a second, sends the first entry of each step and outcome, with their count. Anything beyond 200 entries is
 * counted as `omitted`.
 */
export function createSummary({ clock, shorten, send }: TapParts): TapLimit {
  // The entries of the current second, by step and then by outcome.
  const steps = new Map<string, Map<string, { readonly first: RuleActivity; count: number }>>();
  let [entryCount, omitted] = [0, 0];
  let cancelTimer: (() => void) | undefined;
  const flush = (): void => {
    const entries: RuleActivity[] = [];
    for (const outcomes of steps.values()) {
      for (const { first, count } of outcomes.values()) entries.push({ ...first, count });
    }
    if (omitted > 0) entries.push({ kind: 'omitted', atMs: clock.wallMs(), count: omitted });
    steps.clear();
    [entryCount, omitted, cancelTimer] = [0, 0, undefined];
    for (const entry of entries) send(entry);
  };
  return {
    offer: (create, step, outcome) => {
      const outcomes = steps.get(step);
      const counted = outcomes?.get(outcome);
      if (counted !== undefined) counted.count += 1;
      else if (entryCount >= entriesMax) omitted += 1;
      else {
        steps.set(step, (outcomes ?? new Map()).set(outcome, { first: shorten(create()), count: 1 }));
        entryCount += 1;
        cancelTimer ??= clock.setTimer(after(clock.now(), periodMs), flush);
      }
    },
    stop: () => cancelTimer?.(),
  };
}
