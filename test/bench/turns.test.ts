import assert from 'node:assert/strict';
import { orderRound, type Start, takeTurns } from '../../bench/harness/turns.ts';

const plan = { batches: 2, roundsPerBatch: 2, hasRestarts: false };

describe('systems that take turns', () => {
  it('take each position equally often, and precede each other system in half of the rounds', () => {
    const orders = Array.from({ length: 6 }, (_, round) => orderRound(['a', 'b', 'c'], round).join(''));
    assert.deepEqual(orders.toSorted(), ['abc', 'acb', 'bac', 'bca', 'cab', 'cba']);
  });

  it('start once, are warm before the first turn, and are checked before they end', async () => {
    const { steps, systems } = createSystems(['a', 'b']);
    const { results } = await takeTurns(systems, plan);
    const turns = 'a turn,b turn,b turn,a turn,b turn,a turn,a turn,b turn';
    assert.equal(steps.join(), `a start,b start,a warm,b warm,${turns},a check,b check,a end,b end`);
    assert.equal(JSON.stringify(results.get('a')), '[[5,8],[10,11]]');
  });

  it('get new processes for each batch, until the time is over', async () => {
    const { steps, systems } = createSystems(['a']);
    await takeTurns(systems, { batches: 5, roundsPerBatch: 1, hasRestarts: true, goesOn: (done) => done < 2 });
    assert.equal(steps.join(), Array.from({ length: 2 }, () => 'a start,a warm,a turn,a check,a end').join());
  });

  for (const step of ['start', 'warm', 'turn', 'check', 'end']) {
    it(`keep their results if another one fails in its ${step}`, async () => {
      const { steps, systems } = createSystems(['a', 'b'], `a ${step}`);
      const { results, failures } = await takeTurns(systems, { ...plan, hasRestarts: true });
      assert.deepEqual([...failures], [['a', `a ${step}`]]);
      assert.deepEqual(
        [...results].map(([name, batches]) => [name, batches.flat().length]),
        [['b', 4]],
      );
      assert.deepEqual(
        steps.filter((one) => /a (?:start|end)/.test(one)),
        ['a start', 'a end'],
      );
    });
  }
});

/** A turn gives the number of steps so far. */
function createSystems(
  names: readonly string[],
  failing?: string,
): { steps: string[]; systems: Map<string, Start<number>> } {
  const steps: string[] = [];
  const toStart =
    (name: string): Start<number> =>
    async (defer) => {
      const toStep = (step: string) => async (): Promise<number> => {
        steps.push(`${name} ${step}`);
        if (`${name} ${step}` === failing) throw new Error(failing);
        return steps.length;
      };
      defer(toStep('end'));
      await toStep('start')();
      return { warmUp: toStep('warm'), takeTurn: toStep('turn'), check: toStep('check') };
    };
  return { steps, systems: new Map(names.map((name) => [name, toStart(name)])) };
}
