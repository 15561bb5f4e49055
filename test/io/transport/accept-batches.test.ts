import assert from 'node:assert/strict';
import { batchAccepts } from '../../../src/io/transport/accept-batches.js';

/** Each turn accepts one connection, until all have come. Gives the sizes of the batches. */
function runTurns(count: number, turnMs: number): number[] {
  let [nowMs, planned] = [0, [] as (() => void)[]];
  const taken: number[] = [];
  const accept = batchAccepts<number>({ now: () => nowMs, next: (run) => planned.push(run) }, (one) => taken.push(one));
  const sizes: number[] = [];
  for (let turn = 0; turn < count || planned.length > 0; turn += 1) {
    const [before, runs] = [taken.length, planned];
    planned = [];
    if (turn < count) accept(turn);
    for (const run of [...runs, ...planned.splice(0)]) run();
    if (taken.length > before) sizes.push(taken.length - before);
    nowMs += turnMs;
  }
  assert.deepEqual(taken, [...Array.from({ length: count }).keys()]);
  return sizes;
}

describe('batches of accepted connections', () => {
  it('hand on a single connection when a turn brings no other', () => assert.deepEqual(runTurns(1, 0), [1]));

  it('have a limit when a fleet connects', () => assert.deepEqual(runTurns(150, 0), [64, 64, 22]));

  it('are small on a node whose turns are long', () => assert.deepEqual(runTurns(6, 30), [3, 3]));
});
