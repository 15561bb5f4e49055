import assert from 'node:assert/strict';
import { TurnBudget } from '../../../src/base/time/turn-budget.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('the budget of a turn', () => {
  it('queues later tasks in order, even small ones, and continues after a task fails', async () => {
    const planned: (() => void)[] = [];
    const clock = Object.create(new Simulator({ seed: 1 }), {
      afterTurn: { value: (run: () => void) => planned.push(run) },
    });
    const budget = new TurnBudget(clock, 10);
    assert.deepEqual([budget.take(6), budget.take(6), budget.take(1)], [true, true, false]);
    const done: number[] = [];
    const results = Promise.allSettled(
      [20, 1, 9, 2].map((cost) =>
        budget.runLater(cost, () => {
          done.push(cost);
          if (cost === 1) throw new Error('wrong');
        }),
      ),
    );
    assert.equal(budget.waitingCost, 32);
    const turns: string[] = [];
    while (planned.length > 0) {
      // The two rounds of the clock of Node.js.
      for (const run of planned.splice(0)) run();
      for (const run of planned.splice(0)) run();
      turns.push(done.splice(0).join());
    }
    assert.deepEqual(turns, ['20', '1,9', '2', '']);
    assert.deepEqual(
      (await results).map(({ status }) => status),
      ['fulfilled', 'rejected', 'fulfilled', 'fulfilled'],
    );
    assert.deepEqual([budget.waitingCost, budget.take(1)], [0, true]);
  });

  it('counts finished work and refunds, and renews once without carrying over the deficit', () => {
    const clock = new Simulator({ seed: 1 });
    const renewals: number[] = [];
    const budget: TurnBudget = new TurnBudget(clock, 10, { onRenew: () => void renewals.push(budget.left) });
    budget.spend(15);
    assert.deepEqual([budget.left, budget.take(1)], [-5, false]);
    budget.spend(-15);
    assert.equal(budget.take(30), true);
    clock.run(1);
    assert.deepEqual(renewals, [10]);
  });
});
