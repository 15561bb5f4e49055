import assert from 'node:assert/strict';
import { Bench, life } from './bench.ts';

describe('a member that advertises a host name', () => {
  function createBench(): Bench {
    const bench = new Bench({}, 1, undefined, (address, origin) => address === 'a:1' && origin === '10.0.0.1:1');
    bench.machine.startAlone(bench.now, bench.out);
    bench.receive('a', [{ kind: 'alive', life: life('a'), incarnation: 0 }]);
    bench.clear();
    return bench;
  }

  it('gets updates piggybacked on a plaintext ack, but only at an address of that name', () => {
    const hasUpdates = ['10.0.0.1:1', '10.0.0.2:1'].map((from) => {
      const bench = createBench();
      const ping = bench.packet('a', [{ kind: 'ping', seq: 1, name: 'self', epoch: 5000 }]);
      bench.machine.receive(bench.now, from, ping, bench.out);
      assert.equal(bench.partsOf('ack')[0]?.to, from);
      return bench.partsOf('alive').length > 0;
    });
    assert.deepEqual(hasUpdates, [true, false]);
  });

  it('is found at the address to which a seed resolves', () => {
    const { view } = createBench().machine;
    assert.deepEqual([view.isMemberAt('10.0.0.1:1'), view.isMemberAt('10.0.0.2:1')], [true, false]);
  });
});
