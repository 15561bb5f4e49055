import assert from 'node:assert/strict';
import { readHello, writeHello } from '../../../../src/cluster/bus/lanes/lane-hello.ts';
import { wireVersion } from '../../../../src/base/limits.ts';

describe('bus/lane-hello', () => {
  it('round-trips a hello', () => {
    for (const hasSent of [false, true]) {
      const hello = { key: '17', windowId: 300, hasSent };
      assert.deepEqual(readHello(writeHello(wireVersion, hello)), hello);
    }
  });

  it('refuses incomplete bytes and unknown versions', () => {
    const bytes = writeHello(wireVersion, { key: 'abc', windowId: 1, hasSent: true });
    for (let length = 0; length < bytes.length; length += 1) {
      assert.equal(readHello(bytes.subarray(0, length)), undefined);
    }
    assert.equal(readHello(writeHello(0, { key: '', windowId: 1, hasSent: false })), undefined);
  });
});
