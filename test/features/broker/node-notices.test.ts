import assert from 'node:assert/strict';
import type { BrokerPeers } from '../../../src/features/broker/cluster/broker-peers.ts';
import { NodeNotices } from '../../../src/features/broker/cluster/node-notices.ts';
import type { NoticesRequest } from '../../../src/features/broker/machine/slot/commands.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('the notices for a silent broker', () => {
  it('keep only the newest unsent route of each slot, which confirms the ones that it has replaced', async () => {
    const clock = new Simulator({ seed: 1 });
    const [sent, confirmed]: [string[], string[]] = [[], []];
    let isSilent = true;
    const request = async (_node: string, { notices }: NoticesRequest) => {
      if (isSilent) return undefined;
      for (const one of notices) if (one.kind === 'route') sent.push(`${one.route.slot}:${one.route.stamp}`);
      return { confirmed: [], answers: [] };
    };
    const peers = { self: 'a', others: new Map([['b', undefined]]), request } as unknown as BrokerPeers;
    const notices = new NodeNotices({ clock, peers, source: 's', onNotice: () => {}, onDropped: () => {} });
    const send = (slot: number, stamp: number): void => {
      const route = { slot, stamp, filters: [], members: [] };
      notices.send('b', { kind: 'route', route }, (hasArrived) => hasArrived && confirmed.push(`${slot}:${stamp}`));
    };
    send(0, 1);
    await clock.runAsync(1);
    for (const stamp of [2, 3, 5, 4]) send(0, stamp);
    send(1, 6);
    isSilent = false;
    notices.tick();
    await clock.runAsync(1);
    assert.deepEqual(sent, ['0:1', '0:5', '0:4', '1:6']);
    assert.deepEqual(confirmed, ['0:1', '0:2', '0:3', '0:5', '0:4', '1:6']);
  });
});
