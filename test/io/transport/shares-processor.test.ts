import assert from 'node:assert/strict';
import { sharesProcessor } from '../../../src/io/transport/shares-processor.ts';

describe('the two ends of a socket', () => {
  for (const [localAddress, remoteAddress, processors, expected] of [
    ['127.0.0.1', '127.0.0.2', 1, true],
    ['10.0.0.1', '10.0.0.1', 1, true],
    ['10.0.0.1', '10.0.0.2', 1, false],
    ['127.0.0.1', '127.0.0.1', 2, false],
  ] as const) {
    it(`${expected ? 'share' : 'do not share'} a processor from ${localAddress} to ${remoteAddress} if there are ${processors}`, () => {
      assert.equal(sharesProcessor({ localAddress, remoteAddress }, processors), expected);
    });
  }
});
