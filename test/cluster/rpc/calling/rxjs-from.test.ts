import assert from 'node:assert/strict';
import { BehaviorSubject, from, of, switchMap } from 'rxjs';
import { defineService, stream } from '../../../../src/cluster/rpc/contract.ts';
import type { NodeRpc } from '../../../../src/cluster/rpc/node-rpc.ts';
import { MemoryRpc } from '../../../testing/scenarios/rpc/memory-rpc.ts';

import { traceCalls } from '../../../../src/cluster/rpc/trace-calls.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

const doors = defineService('doors', { version: '1.0.0', methods: { watch: stream<string, string>() } });
const state = new BehaviorSubject('closed');

for (const [place, isTraced] of [
  ['caller', false],
  ['server', false],
  ['server', true],
] as const) {
  describe(`a stream that RxJS reads, served by the ${place}${isTraced ? ', with spans' : ''}`, () => {
    let simulator: Simulator;
    let cluster: MemoryRpc;
    let caller: NodeRpc;

    beforeEach(async () => {
      simulator = new Simulator({ seed: 5 });
      cluster = new MemoryRpc(simulator, simulator.random);
      const server = (await cluster.add('server')).rpc;
      caller = (await cluster.add('caller', isTraced ? traceCalls() : undefined)).rpc;
      (place === 'caller' ? caller : server).register(doors, { watch: () => state });
      await simulator.runAsync(100);
    });

    afterEach(() => cluster.stop());

    it('is cancelled by unsubscribing while it is idle', async () => {
      const client = caller.client(doors);
      for (const states of [from(client.watch('a')), of('a').pipe(switchMap((door) => client.watch(door)))]) {
        const seen: string[] = [];
        const subscription = states.subscribe((item) => seen.push(item));
        await simulator.runAsync(100);
        assert.deepEqual([seen, state.observed], [['closed'], true]);
        subscription.unsubscribe();
        await simulator.runAsync(100);
        assert.deepEqual([state.observed, caller.inFlight.made], [false, 0]);
      }
    });
  });
}
