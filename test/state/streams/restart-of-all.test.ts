import assert from 'node:assert/strict';
import { concernsOf } from '../../../src/host/concerns.js';
import { HolderCluster } from './holder-cluster.js';

const names = ['a', 'b', 'c'];

describe('a strict stream whose three holders have all stopped', () => {
  let nodes: HolderCluster;

  beforeEach(async () => {
    nodes = new HolderCluster(names);
    await nodes.start(...names);
    await nodes.define('a', { copies: 3, strict: true });
    await nodes.append('a', 'one');
  });

  afterEach(() => nodes.killAll());

  async function startWithout(absent: string): Promise<string> {
    const pair = names.filter((name) => name !== absent);
    await nodes.start(...pair);
    await nodes.cluster.pass(15_000);
    return pair[0] ?? '';
  }

  for (const absent of names) {
    it(`goes on without ${absent} if all have lost their power at once`, async () => {
      nodes.cluster.failPower(...names);
      assert.equal((await nodes.append(await startWithout(absent), 'two')).sequence, 2);
    });
  }

  // The last receipt is on the last two disks. A last node that has only just taken over knows that it has everything.
  const neededByOrder = { abc: 'c', acb: 'bc', bac: 'c', bca: 'ac', cab: 'b', cba: 'ab' };
  for (const [order, needed] of Object.entries(neededByOrder)) {
    for (const absent of names) {
      const isNeeded = needed.includes(absent);
      it(`${isNeeded ? 'waits for' : 'goes on without'} ${absent} after stops in the order ${order} @slow`, async () => {
        const [first = '', second = '', last = ''] = order;
        await nodes.stop(first);
        await nodes.append(last, 'two');
        await nodes.stop(second);
        await nodes.stop(last);
        const name = await startWithout(absent);
        const concerns = nodes.cluster.running.flatMap((one) => concernsOf(nodes.cluster.node(one)).list());
        assert.equal(
          concerns.some(({ message }) => message.includes(`node ${absent} may have records`)),
          isNeeded,
        );
        if (isNeeded) await nodes.start(absent);
        assert.equal((await nodes.append(name, 'three')).sequence, 3);
      });
    }
  }
});
