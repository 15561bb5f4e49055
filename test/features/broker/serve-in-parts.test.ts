import assert from 'node:assert/strict';
import { type PartServer, serveInParts } from '../../../src/features/broker/cluster/serve-in-parts.ts';
import { done } from '../../../src/features/broker/machine/slot/commands.ts';
import { sampleCommands, toRequest } from './machine/slot-fixture.ts';

interface Slot {
  readonly index: number;
}

/** Serves two commands in a turn. `isServing` and `isStored` get a slot and the number of the turn. */
async function serve(count: number, isServing: (index: number, turn: number) => boolean, isStored = isServing) {
  const commands = Array.from({ length: count }).flatMap(() => sampleCommands.slice(0, 1));
  const parts: string[] = [];
  let turn = 0;
  const server: PartServer<Slot> = {
    serve: (part) => {
      const [slots, taken] = [part.slots.filter((index) => isServing(index, turn)), part.commands.slice(0, 2)];
      parts.push(`${taken.map(({ number }) => number).join()} for ${slots.join()}`);
      return {
        answers: taken.map(({ number }) => done(number)),
        served: slots.map((index) => ({ index })),
        confirmed: Promise.resolve(slots.filter((index) => isStored(index, turn))),
      };
    },
    isCurrent: ({ index }) => isServing(index, turn),
    awaitTurn: async () => void (turn += 1),
  };
  return { parts, ...(await serveInParts({ ...toRequest('a', commands), slots: [0, 1, 2] }, server)) };
}

describe('a long request for slots', () => {
  it('is processed over several turns, and gets one response', async () => {
    assert.deepEqual(await serve(5, () => true), {
      parts: ['1,2 for 0,1,2', '3,4 for 0,1,2', '5 for 0,1,2'],
      confirmed: [0, 1, 2],
      answers: [1, 2, 3, 4, 5].map((code) => done(code)),
    });
  });

  it('applies no later part to a slot that has missed one, and does not confirm it', async () => {
    const { parts, confirmed } = await serve(5, (index, turn) => index === 2 || index !== turn);
    assert.deepEqual([parts, confirmed], [['1,2 for 1,2', '3,4 for 2', '5 for 2'], [2]]);
  });

  it('confirms a slot only if each part is stored', async () => {
    const { confirmed } = await serve(
      4,
      () => true,
      (index, turn) => index !== turn,
    );
    assert.deepEqual(confirmed, [2]);
  });

  it('leaves the rest to its sender after eight parts', async () => {
    assert.equal((await serve(100, () => true)).answers.length, 16);
  });
});
