import assert from 'node:assert/strict';
import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import { promptYesOrNo } from '../../src/cli/prompt-yes-or-no.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

describe('a yes/no prompt with a deadline', () => {
  for (const [keys, expected] of [
    ['', undefined],
    ['n', false],
    ['y', false],
    ['n\u007F', false],
    ['\u0003', false],
    ['\r', false],
    ['y\r', true],
  ] as const) {
    it(`interprets the keys ${JSON.stringify(keys)} as ${expected}`, async () => {
      const cluster = new SimCluster(1, ['a']);
      const { clock } = (await cluster.settle(cluster.start('a'))).parts;
      const input = new PassThrough();
      const answer = promptYesOrNo('Delete?', 1000, clock, { input, output: new PassThrough(), terminal: true });
      if (keys !== '') {
        const read = once(input, 'data');
        input.write(keys);
        await read;
      }
      assert.equal(await cluster.settle(answer), expected);
    });
  }
});
