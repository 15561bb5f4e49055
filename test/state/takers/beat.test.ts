import assert from 'node:assert/strict';
import { Beat, beatMs } from '../../../src/state/takers/beat.js';
import { SimCluster } from '../../../src/testing/sim-cluster.js';

function open() {
  const cluster = new SimCluster(1, []);
  const beat = new Beat(cluster.simulator);
  const sent: string[] = [];
  const begin = (name: string): void => {
    if (beat.begin()) beat.later(() => sent.push(name));
    else sent.push(name);
  };
  return { cluster, beat, sent, begin };
}

describe('the beat of reports', () => {
  it('holds nothing of a sender that waits for the answers to each batch', async () => {
    const { cluster, beat, sent, begin } = open();
    for (let batch = 1; batch <= 3; batch += 1) {
      begin('first');
      begin('second');
      assert.equal(sent.length, 2 * batch);
      await cluster.pass(1);
      beat.end();
      beat.end();
    }
  });

  it('holds reports that overlap for one beat at most, and ends when they do', async () => {
    const { cluster, beat, sent, begin } = open();
    for (const name of ['a', 'b', 'c']) {
      begin(name);
      await cluster.pass(0.01);
    }
    assert.deepEqual(sent, ['a']);
    await cluster.pass(beatMs);
    assert.deepEqual(sent, ['a', 'b', 'c']);
    for (const _ of sent) beat.end();
    await cluster.pass(beatMs);
    begin('d');
    assert.equal(sent.at(-1), 'd');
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
