import assert from 'node:assert/strict';
import { DeviceLabels } from '../../../../src/cluster/access/device-labels.ts';
import { Principal } from '../../../../src/cluster/access/principal.ts';
import { createDeviceSet } from '../../../../src/cluster/access/scope.ts';
import { followLabelChanges } from '../../../../src/features/broker/access/follow-label-changes.ts';
import type { ConnectedClient } from '../../../../src/features/broker/broker-context.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { TurnCounter } from '../../../turn-counter.ts';

function start() {
  const clock = new Simulator({ seed: 1 });
  const labels = new DeviceLabels();
  for (const device of ['pump/a', 'pump/b']) labels.set(device, { site: 'north' });
  const checks = new TurnCounter(clock);
  const clients = new Set<Pick<ConnectedClient, 'member' | 'close'>>();
  const stop = followLabelChanges({ access: { labels }, clock }, { clients, forgetReaders: () => undefined });
  const hooks = { onCheck: (): void => undefined };
  const labelsOf = (device: string) => {
    checks.add();
    hooks.onCheck();
    return labels.get(device) ?? {};
  };
  const join = (selector: string, device: string, count: number) => {
    const filter = `${device}/report`;
    const all = Array.from({ length: count }, (_, at) => ({ text: `$share/${at}/${filter}`, filter, group: `${at}` }));
    const subscriptions = new Map(all.map((one) => [one.text, one]));
    const scope = { devices: createDeviceSet([selector], labelsOf) };
    const principal = new Principal({ name: 'u', grants: { 'mqtt-subscribe': () => true }, scope });
    const state = { leftAtClose: undefined as number | undefined };
    clients.add({
      member: { principal, subscriptions, unsubscribe: (text) => void subscriptions.delete(text) },
      close: () => void (state.leftAtClose = subscriptions.size),
    });
    return state;
  };
  return { labels, checks, hooks, join, stop, wait: () => clock.runAsync(10_000) };
}

describe('the check of groups after a change of labels', () => {
  it('checks few filters per turn, and removes all revoked ones before it closes their client', async () => {
    const { labels, checks, join, wait } = start();
    const members = ['pump/a', 'pump/b', 'pump/a'].map((device) => join('site=north', device, 2000));
    labels.delete('pump/a');
    await wait();
    assert.deepEqual([checks.total, ...members.map((one) => one.leftAtClose)], [6000, 0, undefined, 0]);
    assert.ok(checks.most <= 400, `${checks.most} checks in one turn`);
  });

  it('skips a client whose account names no label', async () => {
    const { labels, checks, join, wait } = start();
    join('pump/*', 'pump/a', 10);
    labels.delete('pump/a');
    await wait();
    assert.equal(checks.total, 0);
  });

  it('makes another pass for a change that arrives during a pass', async () => {
    const { labels, hooks, checks, join, wait } = start();
    const first = join('site=north', 'pump/a', 1);
    join('site=north', 'pump/b', 1000);
    hooks.onCheck = () => {
      if (checks.total === 500) labels.delete('pump/a');
    };
    labels.set('pump/c', { site: 'north' });
    await wait();
    assert.deepEqual([first.leftAtClose, checks.total], [0, 2002]);
  });

  it('aborts its pass when the broker stops', async () => {
    const { labels, hooks, checks, join, stop, wait } = start();
    join('site=north', 'pump/b', 1000);
    hooks.onCheck = stop;
    labels.delete('pump/a');
    await wait();
    assert.equal(checks.total, 1);
  });
});
