import assert from 'node:assert/strict';
import { type Attempt, checkRepeats, type RunHistory } from './repeat-checker.ts';

function attempt(number: number, more: Partial<Attempt> = {}): Attempt {
  return {
    id: 'a',
    attempt: number,
    token: number,
    atMs: 10 * number,
    throws: false,
    lease: 'w/1',
    holders: ['w'],
    ...more,
  };
}

const kill = { lost: 'w', atMs: 15 };
const thrown = (number: number): Attempt => attempt(number, { throws: true });
const failed = [{ id: 'a', state: 'failed' }] as const;
const right: RunHistory = {
  started: ['a'],
  events: [attempt(1), kill, attempt(2)],
  statuses: [{ id: 'a', state: 'done', result: 2 }],
  concurrency: 1,
  tries: 2,
};
const held = 'a ran again while w/1 held it or had ended it';
const wrong: readonly (readonly [name: string, change: Partial<RunHistory>, fault: string])[] = [
  ['a lost run', { statuses: [] }, 'a has not ended'],
  ['a stuck run', { statuses: [{ id: 'a', state: 'running' }] }, 'a has not ended'],
  ['a skipped run', { events: [] }, 'a ended without an attempt'],
  ['an unknown run', { events: [attempt(2), attempt(1, { id: 'b' })] }, 'b ran without a start'],
  ['a repeat after the kill of another worker', { events: [attempt(1), { lost: 'x' }, attempt(2)] }, held],
  ['a repeat before the kill', { events: [attempt(1), attempt(2), { ...kill, atMs: 25 }] }, held],
  ['a forgotten attempt', { events: [thrown(1), attempt(2, { attempt: 1 })] }, 'a repeated an attempt or a token'],
  ['a token that is used twice', { events: [thrown(2), attempt(3, { token: 2 })] }, 'a repeated an attempt or a token'],
  ['a stale result', { statuses: [{ id: 'a', state: 'done', result: 1 }] }, 'a lacks the result of its last attempt'],
  ['a missing retry', { events: [thrown(1)], statuses: failed }, 'a failed with tries left'],
  ['too many repeats after a kill', { concurrency: 0 }, 'w/1 lost 1 runs, which is more than it could hold'],
];

describe('the checker of repeated runs', () => {
  it('accepts a repeat after a kill or a failure', () => {
    assert.deepEqual(checkRepeats(right), { faults: [], takeovers: 1 });
    assert.deepEqual(checkRepeats({ ...right, events: [thrown(1), thrown(2)], statuses: failed }), {
      faults: [],
      takeovers: 0,
    });
  });

  for (const [name, change, fault] of wrong) {
    it(`finds ${name}`, () => assert.deepEqual(checkRepeats({ ...right, ...change }).faults, [fault]));
  }
});
