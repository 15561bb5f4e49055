/**
 * Turns the live activity of a running rule into the counts and examples that the console's rule editor shows on each
 * card.
 *
 * Nodes report an outcome for each action, but only one outcome for each event, and none for the stages before the
 * actions. The counts of a stage are therefore derived from the outcomes of the events: `filtered` (did not pass the
 * condition), `held` (went into a window or an alarm), `late` (too old), `throttled` (dropped by the rate limit
 * `every`), `failed`, or `out` (produced an output). `fired` is an output that a timer or a user caused.
 */
import type { RuleActivity } from '../../../src/features/rules/rule-view.ts';

/** A recent event or result of a step, shown as an example. */
export interface Sample {
  readonly atMs: number;
  readonly outcome: string;
  readonly topic?: string;
  readonly value: unknown;
  readonly why: string | undefined;
}

interface Counted {
  readonly count: number;
  /** The latest samples, newest first. */
  readonly samples: readonly Sample[];
}

/**
 * Counts and samples of a rule's activity since the page began to follow it. The key is `STEP OUTCOME`, and `STEP` is
 * empty for events.
 */
export type Tally = ReadonlyMap<string, Counted>;

/** The counts and samples on the card of a step. */
export interface StepCounts {
  readonly figures: readonly (readonly [word: string, count: number])[];
  readonly samples: readonly Sample[];
}

const samplesMax = 3;

/**
 * Returns the tally with new activity added. Each outcome has its own samples, so that a frequent outcome does not
 * displace a rare one.
 */
export function addToTally(tally: Tally, entries: readonly RuleActivity[]): Tally {
  const next = new Map(tally);
  for (const entry of entries) {
    if (entry.kind !== 'event' && entry.kind !== 'step') continue;
    const { atMs, outcome, why } = entry;
    const [step, sampleFields] =
      entry.kind === 'step' ? [entry.step, { value: entry.result }] : ['', { topic: entry.topic, value: entry.value }];
    const { count = 0, samples = [] } = next.get(`${step} ${outcome}`) ?? {};
    next.set(`${step} ${outcome}`, {
      count: count + (entry.count ?? 1),
      samples: [{ atMs, outcome, why, ...sampleFields }, ...samples].slice(0, samplesMax),
    });
  }
  return next;
}

type OutcomesByLabel = Readonly<Record<string, readonly string[]>>;

const passedOutcomes = ['out', 'held', 'late', 'throttled'];
const outputOutcomes = ['out', 'fired'];
/** For each stage, the labels of its counts, and the event outcomes that each count includes. */
const stageOutcomes = {
  from: { received: [...passedOutcomes, 'filtered', 'failed'], failed: ['failed'] },
  at: { fired: outputOutcomes },
  where: { passed: passedOutcomes, stopped: ['filtered'] },
  window: { collected: ['held', 'out'], ended: outputOutcomes, late: ['late'] },
  windowOfAlarm: { collected: ['held', 'out'], late: ['late'] },
  alarm: { announced: outputOutcomes },
  output: { passed: outputOutcomes, 'held back': ['throttled'] },
} satisfies Record<string, OutcomesByLabel>;

/**
 * A stage of a rule that precedes its actions. `windowOfAlarm` is a window that feeds an alarm, and has no outputs of
 * its own.
 */
export type Stage = keyof typeof stageOutcomes;

/** Derives the counts of a stage from the outcomes of the events. */
export function countStage(tally: Tally, stage: Stage): StepCounts {
  return countOutcomes(tally, '', stageOutcomes[stage]);
}

/** Returns the counts of the action with the given id, such as `steps.2`. */
export function countAction(tally: Tally, id: string): StepCounts {
  return countOutcomes(tally, id, { done: ['done'], skipped: ['skipped'], retried: ['retried'], failed: ['failed'] });
}

/** Sums the outcomes for each label. Counts of zero are omitted, except for the first label. */
function countOutcomes(tally: Tally, step: string, outcomesByLabel: OutcomesByLabel): StepCounts {
  const find = (outcomes: Iterable<string>): Counted[] =>
    [...outcomes].flatMap((one) => tally.get(`${step} ${one}`) ?? []);
  return {
    figures: Object.entries(outcomesByLabel)
      .map(([word, outcomes]) => [word, find(outcomes).reduce((sum, { count }) => sum + count, 0)] as const)
      .filter(([, count], index) => index === 0 || count > 0),
    samples: find(new Set(Object.values(outcomesByLabel).flat()))
      .flatMap(({ samples }) => samples)
      .toSorted((left, right) => right.atMs - left.atMs),
  };
}
