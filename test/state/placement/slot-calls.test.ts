import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { after } from '../../../src/base/clock.ts';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import { endTurnWith } from '../../../src/base/time/slices.ts';
import { PlacedNodes } from './placed-nodes.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';

describe('calls that have waited for their slots', () => {
  it('are spread over several event loop turns if they are large, and no later call overtakes them', async () => {
    const nodes = new PlacedNodes(1, ['a']);
    const ran: [key: string, word: number][] = [];
    const late: Promise<unknown>[] = [];
    const send = (key: string, word: number): Promise<string> => nodes.send('a', key, String(word).padEnd(10_000));
    let [inTurn, inTurnMax] = [0, 0];
    nodes.definition = {
      slots: 4,
      handle: ({ key, body }) => {
        const word = Number(bytesToText(body));
        ran.push([key, word]);
        if (inTurn === 0) endTurnWith(clock, () => (inTurn = 0));
        inTurn += 1;
        inTurnMax = Math.max(inTurnMax, inTurn);
        if (word === 0) clock.afterTurn(() => late.push(send(key, 20)));
        return { answer: textToBytes('') };
      },
    };
    const node = await nodes.cluster.settle(nodes.cluster.start('a'));
    const { clock } = node.parts;
    nodes.placements.set('a', await nodes.cluster.settle(placementOf(node)));
    nodes.join('a');
    const keys = ['k1', 'k2', 'k3', 'k4', 'k5'];
    const words = Array.from({ length: 20 }, (_, word) => word);
    await nodes.cluster.settle(Promise.all(words.flatMap((word) => keys.map((key) => send(key, word)))));
    await nodes.cluster.settle(Promise.all(late));
    for (const key of keys) {
      assert.deepEqual(
        ran.filter(([name]) => name === key).map(([, word]) => word),
        [...words, 20],
      );
    }
    assert.ok(inTurnMax <= 16, `${inTurnMax} calls ran in one turn`);
  });

  it('drain although large calls keep arriving, and so leave time for other slots', async () => {
    const nodes = new PlacedNodes(1, ['a']);
    const open = new Set<Promise<string>>();
    const send = (key: string): void => {
      const call = nodes.send('a', key, ''.padEnd(50_000)).finally(() => open.delete(call));
      open.add(call);
    };
    let ranCount = 0;
    nodes.definition = {
      slots: 4,
      handle: () => {
        ranCount += 1;
        return { answer: textToBytes('') };
      },
    };
    const node = await nodes.cluster.settle(nodes.cluster.start('a'));
    const { clock } = node.parts;
    nodes.placements.set('a', await nodes.cluster.settle(placementOf(node)));
    mock.method(clock, 'afterTurn', (run: () => void) => void clock.setTimer(after(clock.now(), 1), run));
    nodes.join('a');
    const keys = ['k1', 'k2', 'k3', 'k4', 'k5'];
    for (const key of [...keys, ...keys, ...keys, ...keys]) send(key);
    for (let turn = 0; turn < 50; turn += Math.sign(ranCount)) {
      if (ranCount > 0) for (const key of keys) send(key);
      await nodes.cluster.pass(2);
    }
    assert.ok(open.size <= 2 * keys.length, `${open.size} calls wait`);
    await nodes.cluster.settle(Promise.all(open));
  });
});
