import type { RuleActivity } from '../../../src/features/rules/rule-view.js';

/** An event or a result that a step has seen. */
export interface Sample {
  readonly atMs: number;
  readonly outcome: string;
  readonly topic?: string;
  readonly value: unknown;
  readonly why: string | undefined;
}

interface Counted {
  readonly count: number;
  /** The newest first. */
  readonly samples: readonly Sample[];
}

/** What a rule has done since the page began to watch, by `step outcome`. The step of an event is empty. */
export type Tally = ReadonlyMap<string, Counted>;

/** What the card of a step shows. */
export interface StepCounts {
  readonly figures: readonly (readonly [word: string, count: number])[];
  readonly samples: readonly Sample[];
}

const samplesMax = 3;

/** Adds entries of a tap. Each outcome keeps its own samples, so that a rare one stays in sight. */
export function addToTally(tally: Tally, entries: readonly RuleActivity[]): Tally {
  const next = new Map(tally);
  for (const entry of entries) {
    if (entry.kind !== 'event' && entry.kind !== 'step') continue;
    const { atMs, outcome, why } = entry;
    const [step, shown] =
      entry.kind === 'step' ? [entry.step, { value: entry.result }] : ['', { topic: entry.topic, value: entry.value }];
    const { count = 0, samples = [] } = next.get(`${step} ${outcome}`) ?? {};
    next.set(`${step} ${outcome}`, {
      count: count + (entry.count ?? 1),
      samples: [{ atMs, outcome, why, ...shown }, ...samples].slice(0, samplesMax),
    });
  }
  return next;
}

type Words = Readonly<Record<string, readonly string[]>>;

const passed = ['out', 'held', 'late', 'throttled'];
const outputs = ['out', 'fired'];
const stageWords = {
  from: { received: [...passed, 'filtered', 'failed'], failed: ['failed'] },
  at: { fired: outputs },
  where: { passed, stopped: ['filtered'] },
  window: { collected: ['held', 'out'], ended: outputs, late: ['late'] },
  windowOfAlarm: { collected: ['held', 'out'], late: ['late'] },
  alarm: { announced: outputs },
  output: { passed: outputs, 'held back': ['throttled'] },
} satisfies Record<string, Words>;

/** A part of a rule before its actions. A window before an alarm has no outputs of its own. */
export type Stage = keyof typeof stageWords;

/** The counts of a stage follow from the outcomes of the events. */
export function countStage(tally: Tally, stage: Stage): StepCounts {
  return countWords(tally, '', stageWords[stage]);
}

/** The counts of an action, whose id is such as `steps.2`. */
export function countAction(tally: Tally, id: string): StepCounts {
  return countWords(tally, id, { done: ['done'], skipped: ['skipped'], retried: ['retried'], failed: ['failed'] });
}

/** Only the first figure is shown while it is 0. */
function countWords(tally: Tally, step: string, words: Words): StepCounts {
  const find = (outcomes: Iterable<string>): Counted[] =>
    [...outcomes].flatMap((one) => tally.get(`${step} ${one}`) ?? []);
  return {
    figures: Object.entries(words)
      .map(([word, outcomes]) => [word, find(outcomes).reduce((sum, { count }) => sum + count, 0)] as const)
      .filter(([, count], index) => index === 0 || count > 0),
    samples: find(new Set(Object.values(words).flat()))
      .flatMap(({ samples }) => samples)
      .toSorted((left, right) => right.atMs - left.atMs),
  };
}
