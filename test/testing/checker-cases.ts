import assert from 'node:assert/strict';

/** Gives a history to a checker, and returns its faults. */
type Judge = () => readonly string[];

/** A test in which a checker finds nothing in a right history. */
export function itAccepts(history: string, judge: Judge): void {
  it(`accepts ${history}`, () => assert.deepEqual(judge(), []));
}

/** A test in which a checker refuses a wrong history, and for the right reason. */
export function itRefuses(history: string, reason: RegExp, judge: Judge): void {
  it(`refuses ${history}`, () => assert.match(judge().join('\n'), reason));
}
