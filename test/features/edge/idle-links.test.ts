import assert from 'node:assert/strict';
import { call, defineService } from '../../../src/cluster/rpc/contract.ts';
import { collectGarbage } from '../../collect-garbage.ts';
import { EdgePair } from './edge-pair.ts';

const far = defineService('far', { version: '1.0.0', methods: { echo: call<object, object>() } });

describe('the idle links of an edge', () => {
  it('hold no reference at the hub to a value that they have carried', async () => {
    const pair = new EdgePair(1, { account: { publish: ['/up'], subscribe: ['/down'], call: ['far'] } });
    await pair.start();
    const [hub, edge] = [pair.cluster.node('hub'), pair.cluster.node('edge')];
    const values = new Map<string, WeakRef<object>>();
    const watch = (name: string, value: unknown): object => {
      assert.ok(typeof value === 'object' && value !== null);
      values.set(name, new WeakRef(value));
      return value;
    };
    let arrivals = 0;
    edge.bus.subscribe('/down', () => void (arrivals += 1));
    hub.bus.subscribe('/up', ({ value }) => void watch('an event of the edge', value));
    hub.rpc.register(far, { echo: (input) => watch('an answer', { ...watch('an input', input) }) });
    await pair.cluster.pass(3000);
    edge.bus.publish('/up', { n: 1 });
    hub.bus.publish('/down', watch('an event for the edge', { n: 2 }));
    assert.deepEqual(await pair.settle(edge.rpc.client(far).echo({ n: 3 })), { n: 3 });
    await pair.cluster.pass(1000);
    await collectGarbage();
    assert.deepEqual([arrivals, values.size], [1, 4]);
    assert.deepEqual(
      [...values].flatMap(([name, value]) => (value.deref() === undefined ? [] : name)),
      [],
    );
  });
});
