import assert from 'node:assert/strict';
import { Beat, beatMs } from '../../../src/state/sinks/beat.js';
import { SimCluster } from '../../../src/testing/sim-cluster.js';

function open() {
  const cluster = new SimCluster(1, []);
  const beat = new Beat(cluster.simulator);
  const sent: string[] = [];
  const begin = (name: string): (() => void) => {
    const end = beat.begin();
    if (beat.isOn) beat.later(() => sent.push(name));
    else sent.push(name);
    return end;
  };
  return { cluster, sent, begin };
}

describe('the beat of reports', () => {
  it('holds nothing of a sender that waits for the answers to each batch', async () => {
    const { cluster, sent, begin } = open();
    for (let batch = 1; batch <= 3; batch += 1) {
      const ends = [begin('first'), begin('second')];
      assert.equal(sent.length, 2 * batch);
      await cluster.pass(1);
      for (const end of ends) end();
    }
  });

  it('holds reports that overlap for one beat at most, and ends when they do', async () => {
    const { cluster, sent, begin } = open();
    const ends: (() => void)[] = [];
    for (const name of ['a', 'b', 'c']) {
      ends.push(begin(name));
      await cluster.pass(0.01);
    }
    assert.deepEqual(sent, ['a']);
    await cluster.pass(beatMs);
    assert.deepEqual(sent, ['a', 'b', 'c']);
    for (const end of ends) end();
    await cluster.pass(beatMs);
    begin('d');
    assert.equal(sent.at(-1), 'd');
  });

  it('begins behind an event that has been open for 99 ms, but not for 200 ms', async () => {
    for (const firstMs of [0, 50, 99, 150]) {
      for (const [openMs, isHeld] of [
        [99, true],
        [200, false],
      ] as const) {
        const { cluster, sent, begin } = open();
        begin('ended')();
        await cluster.pass(firstMs);
        begin('open');
        await cluster.pass(openMs);
        begin('next');
        assert.equal(!sent.includes('next'), isHeld, `${firstMs} ms and ${openMs} ms`);
      }
    }
  });

  it('lets a large batch go at the end of its turn', async () => {
    const { cluster, sent, begin } = open();
    begin('open');
    await cluster.pass(0.01);
    for (let count = 0; count < 200; count += 1) begin('many');
    await cluster.pass(0.01);
    assert.equal(sent.length, 201);
  });
});
