import assert from 'node:assert/strict';
import type { Entry } from '../../bench/contender.ts';
import { nextShare, turnsOf } from '../../bench/harness/schedule.ts';

describe('bench schedule', () => {
  const entries = ['scalebus', 'limit', 'nats', 'cote'].map(entryOf);

  it('runs every contender in turn in each round if there is no budget', () => {
    assert.equal(turns({ rounds: 2 }), 'scalebus 1, limit 1, nats 1, cote 1, scalebus 2, limit 2, nats 2, cote 2');
  });

  it('runs contenders without a goal for one round if there is a budget', () => {
    const expected = 'scalebus 1, limit 1, nats 1, scalebus 2, limit 2, nats 2, scalebus 3, limit 3, nats 3, cote 1';
    assert.equal(turns({ rounds: 3, budgetSeconds: 100, main: ['scalebus', 'limit', 'nats'] }), expected);
  });

  it('spends a budget on all rounds of the main contenders before it measures the others', () => {
    const main = ['scalebus'];
    const five = 'scalebus 1, scalebus 2, scalebus 3, scalebus 4, scalebus 5';
    assert.equal(turns({ rounds: 5, budgetSeconds: 5, main }), five);
    assert.equal(turns({ rounds: 5, budgetSeconds: 7, main }), `${five}, limit 1, nats 1`);
  });

  it('runs all contenders in a case that names a winner, regardless of the budget', () => {
    const main = ['scalebus', 'limit'];
    const first = 'scalebus 1, limit 1, nats 1, cote 1, scalebus 2, limit 2, scalebus 3, limit 3';
    assert.equal(turns({ rounds: 5, budgetSeconds: 0, main, isWhole: true }), first);
    assert.equal(turns({ rounds: 5, budgetSeconds: 9, main, isWhole: true }), `${first}, scalebus 4, limit 4`);
  });

  it('runs fewer rounds when the budget is spent, but at least three of the main contenders', () => {
    const main = ['scalebus', 'limit'];
    assert.equal(
      turns({ rounds: 5, budgetSeconds: 0, main }),
      'scalebus 1, limit 1, scalebus 2, limit 2, scalebus 3, limit 3',
    );
  });

  it('divides the remaining budget by weight', () => {
    assert.equal(nextShare(100, 1, 4), 25);
    assert.equal(nextShare(-5, 1, 4), 0);
    assert.equal(nextShare(30, 0, 0), 30);
  });

  /** Each measurement takes a second. */
  function turns(given: {
    readonly rounds: number;
    readonly budgetSeconds?: number;
    readonly main?: readonly string[];
    readonly isWhole?: boolean;
  }): string {
    let seconds = 0;
    const all = turnsOf(entries, {
      rounds: given.rounds,
      budgetSeconds: given.budgetSeconds,
      isMain: ({ name }) => given.main === undefined || given.main.includes(name),
      isWhole: given.isWhole === true,
      elapsedSeconds: () => seconds,
    });
    const seen: string[] = [];
    for (const { entry, round } of all) {
      seen.push(`${entry.name} ${round}`);
      seconds += 1;
    }
    return seen.join(', ');
  }
});

function entryOf(name: string): Entry {
  return { name, family: name, module: '', variant: '', does: ['rpc'], settings: '', packages: [] };
}
