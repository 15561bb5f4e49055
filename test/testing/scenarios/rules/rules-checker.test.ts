import assert from 'node:assert/strict';
import type { ActionRun, Outage, RuleHistory, SentEvent, ProcessedEvent } from './rule-history.ts';
import { yamlToRules } from './sim-rules.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { findFinalStateErrors, findRuleErrors, type RuleFinalState } from './rules-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

const keyed = 'from: /in/{device}\neach: device\n';
/** Each output shows the state: the event, and the one before it. */
const pairs = `${keyed}select: [value, 'previous == null ? 0 : previous']`;
const silence = `${keyed}alarm: { silent: 1500ms }`;

describe('testing/scenarios/rules/rules-checker', () => {
  const [one, two, three] = [sent(1, 500), sent(2, 1500), sent(3, 2500)];
  const all = { sent: [one, two, three], processed: [take(one), take(two), take(three)] };
  const [first, second, third] = [run([1, 0], 505), run([2, 1], 1505), run([3, 2], 2505)];
  const calm = (...runs: ActionRun[]): string[] => judge(pairs, { ...all, runs });
  itAccepts('the outputs of a perfect node, also if an action is repeated', () => calm(first, second, second, third));
  itRefuses('a missing output', /expected \[3,2\]/, () => calm(first, second));
  itRefuses('a changed output', /expected \[2,1\]/, () => calm(first, run([2, 0], 1505), third));
  itRefuses('a late output', /expected \[3,2\]/, () => calm(first, second, run([3, 2], 2900)));
  itRefuses('an early output', /expected \[3,2\]/, () => calm(first, second, run([3, 2], 2000)));
  itRefuses('outputs in another order', /expected \[2,1\]/, () => calm(second, first, third));
  itRefuses('a repetition with another id', /too much/, () => calm(first, second, third, { ...third, id: 'other' }));
  itRefuses('two outputs with one id', /have the id/, () => calm(first, second, { ...third, id: second.id }));
  itRefuses('an output of a key without events', /^other: .* too much/, () =>
    calm(first, second, third, { ...run(1, 3000), key: 'other' }),
  );
  itRefuses('an event that counts twice', /counts twice/, () =>
    judge(pairs, { ...all, processed: [...all.processed, take(three)], runs: [first, second, third] }),
  );
  itRefuses('an event that waits without an outage', /too late/, () =>
    judge(pairs, { sent: [one], processed: [take(one, 900)], runs: [first] }),
  );
  itRefuses('an event that reaches a healthy node late, and so delays a timer', /arrived too late/, () =>
    judge(silence, {
      sent: [one],
      processed: [{ ...take(one, 750), arrivedMs: 750 }],
      runs: [run(alarm('raised', 1), 2500)],
    }),
  );
  itRefuses('a time of `at` that does not fire', /^all: expected/, () => judge("at: '*/2 * * * * *'", {}));

  describe('when a node dies', () => {
    const gap = { ...all, processed: [take(one), take(three)] };
    const runs = [first, run([3, 1], 2505)];
    const outages = [outage(1000, 2000, { dead: ['a'] })];
    itAccepts('the loss of an event that was sent to it', () => judge(pairs, { ...gap, runs, outages }));
    itAccepts('the loss of an event that it took just before', () =>
      judge(pairs, { ...all, runs, outages: [outage(1600, 2000, { dead: ['a'] })] }),
    );
    itRefuses('the loss of an event that it took long before', /expected \[2,1\]/, () =>
      judge(pairs, { ...all, runs, outages: [outage(1800, 2000, { dead: ['a'] })] }),
    );
    itRefuses('the loss of an event that was sent to another node', /is lost/, () =>
      judge(pairs, { ...gap, runs, outages: [outage(1000, 2000, { dead: ['b'] })] }),
    );
    itRefuses('a key that has lost an event and its state too', /expected \[3,1\]/, () =>
      judge(pairs, { ...gap, runs: [first, run([3, 0], 2505)], outages }),
    );
  });

  describe('when events wait', () => {
    const runs = [run(alarm('raised', 1), 2000), run(alarm('cleared', 2), 3000)];
    const waited = { sent: [one, two], processed: [take(one), take(two, 3000)], runs, endMs: 3100 };
    const outages = [outage(1000, 3000, { slow: ['a'] })];
    itAccepts('a timer before an event that waited for a stalled node', () => judge(silence, { ...waited, outages }));
    itRefuses('a timer before an event that a healthy node has held for a stalled owner', /too much|expected/, () =>
      judge(silence, { ...waited, outages: [outage(1000, 3000, { slow: ['b'] })] }),
    );
    itRefuses('a timer before an event that waited for a new owner', /too much|expected/, () =>
      judge(silence, { ...waited, outages: [outage(1000, 3000, { dead: ['b'] })] }),
    );
    itRefuses('events that overtake each other on one way', /after a later one/, () =>
      judge(pairs, { sent: [two, three], processed: [take(three), take(two, 3000)], outages }),
    );
  });

  describe('in a partition', () => {
    const outages = [outage(1000, 3000, { dead: ['b'], slow: ['b'], isolatedNode: 'b' })];
    const [raised, cleared] = [run(alarm('raised', 1), 2000), run(alarm('cleared', 1), 2900)];
    const split = (...runs: ActionRun[]): string[] => judge(silence, { ...all, outages, runs, endMs: 3500 });
    itAccepts('an alarm of the half that hears nothing, which the merge clears', () => split(raised, cleared));
    itRefuses('such an alarm that stays', /expected|too much/, () => split(raised));
    itRefuses('an output that neither half can have', /too much/, () =>
      split(raised, cleared, run(alarm('raised', 2), 2950)),
    );
    itRefuses('an event of the main half that only the other half counts', /is lost|expected/, () =>
      judge(pairs, {
        ...all,
        processed: [take(one), take(two), { ...take(three), owner: 'b' }],
        outages,
        runs: [first, second, run([3, 0], 2505)],
      }),
    );
    const [there, later] = [{ ...two, to: 'b' }, sent(3, 3500)];
    const blankHalf = (last: ActionRun): string[] =>
      judge(pairs, {
        sent: [one, there, later],
        processed: [take(one), { ...take(there), owner: 'b' }, take(later)],
        outages,
        runs: [first, run([2, 0], 1505), last],
      });
    itAccepts('the whole state after the merge, although it is older', () => blankHalf(run([3, 1], 3505)));
    itRefuses('the state of a half that began without the key', /expected \[3,1\]/, () => blankHalf(run([3, 2], 3505)));
    itRefuses('a schedule that ends with the merge', /^all: expected/, () => judge("at: '*/2 * * * * *'", { outages }));
    itRefuses('the older state after the merge', /expected \[3,2\]/, () =>
      judge(pairs, { ...all, outages, runs: [first, second, run([3, 1], 2505)] }),
    );
  });

  describe('in the end', () => {
    const outputs = [
      { id: 'x', active: true },
      { id: 'y', active: true },
      { id: 'x', active: false },
    ];
    const runs = outputs.map((output) => run(output, 0));
    const idle = { pending: 0, error: undefined };
    const end = (given: Partial<RuleFinalState>): string[] =>
      findFinalStateErrors(runs, { listedAlarmIds: ['y'], nodes: [idle], ...given });
    itAccepts('a list of the alarms that were raised and not cleared', () => end({}));
    itRefuses('a list without an open alarm', /messages say y/, () => end({ listedAlarmIds: [] }));
    itRefuses('a list with a cleared alarm', /has the alarms x,y/, () => end({ listedAlarmIds: ['x', 'y'] }));
    itRefuses('an output that still waits', /1 outputs wait/, () => end({ nodes: [{ ...idle, pending: 1 }] }));
    itRefuses('a failed action', /broken/, () => end({ nodes: [{ ...idle, error: 'broken' }] }));
  });
});

function judge(text: string, history: Partial<RuleHistory>): string[] {
  const [rule] = yamlToRules(`name: r\n${text}\nto: /out`, new Simulator({ seed: 1 }));
  assert.ok(rule !== undefined);
  return findRuleErrors(rule.plan, {
    startMs: 0,
    endMs: 4000,
    sent: [],
    processed: [],
    runs: [],
    outages: [],
    ...history,
  });
}

function sent(value: number, sentMs: number): SentEvent {
  return { key: 'k', value, sentMs, to: 'a' };
}

function take(event: SentEvent, takenMs = event.sentMs): ProcessedEvent {
  return { event, owner: 'a', arrivedMs: event.sentMs, processedMs: takenMs };
}

function run(output: unknown, atMs: number): ActionRun {
  return { id: String(atMs), key: 'k', output, atMs };
}

function outage(fromMs: number, untilMs: number, harm: Partial<Outage>): Outage {
  return { fromMs, untilMs, dead: [], slow: [], isolatedNode: undefined, ...harm };
}

function alarm(change: 'raised' | 'cleared', value: number): unknown {
  return {
    id: 'x',
    rule: 'r',
    key: 'k',
    change,
    active: change === 'raised',
    seen: false,
    severity: 'warning',
    reason: 'silent for 1500 ms',
    value,
  };
}
