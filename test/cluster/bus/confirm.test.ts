import assert from 'node:assert/strict';
import { after } from '../../../src/base/clock.ts';
import type { Gap } from '../../../src/cluster/bus/api.ts';
import { recoverReport } from '../../../src/cluster/bus/unconfirmed.ts';
import { TestCluster } from './three-nodes.ts';
import { collectGarbage } from '../../collect-garbage.ts';

describe('bus/confirm', () => {
  it('waits for every delivery to a node, whichever lane is faster', async () => {
    const cluster = new TestCluster();
    await cluster.add('a', 'b');
    const got: string[] = [];
    cluster.bus('b').subscribe('/n', () => void got.push('quick'));
    const slow = cluster.bus('b').subscribe(
      '/n',
      async () => {
        await pause(cluster, 300);
        got.push('slow');
      },
      { overflow: 'block', concurrencyMax: 1 },
    );
    await cluster.sim.settle(slow.ready({ scope: 'cluster' }), 1000);
    const report = await cluster.sim.settle(cluster.bus('a').publishConfirmed('/n', 1, { level: 'handled' }), 5000);
    assert.deepEqual([report.confirmed, report.missing, got], [['b'], [], ['quick', 'slow']]);
    await cluster.stop();
  });

  it('reports a node as missing once when one of its deliveries fails', async () => {
    const cluster = new TestCluster();
    await cluster.add('a', 'b');
    cluster.bus('b').subscribe('/n', () => undefined);
    const failing = cluster.bus('b').subscribe(
      '/n',
      () => {
        throw new Error('no');
      },
      { overflow: 'block' },
    );
    await cluster.sim.settle(failing.ready({ scope: 'cluster' }), 1000);
    const report = await cluster.sim.settle(
      cluster.bus('a').publishConfirmed('/n', 1, { level: 'handled' }).catch(recoverReport),
      5000,
    );
    assert.deepEqual([report.confirmed, report.missing], [[], [{ node: 'b', why: 'handler-failed' }]]);
    await cluster.stop();
  });

  it('chooses another member when the window of the winner is full, and waits for it', async () => {
    const cluster = new TestCluster(1, { windowEventsMax: 64 });
    await cluster.add('a', 'b', 'c');
    const got: string[] = [];
    for (const name of ['b', 'c']) {
      const member = cluster.bus(name).subscribe('/job', () => void got.push(name), {
        group: { name: 'jobs', strategy: 'oldest' },
      });
      await cluster.sim.settle(member.ready({ scope: 'cluster' }), 1000);
    }
    cluster.hub.congest('a', 'b', true);
    for (let count = 0; count < 128; count += 1) cluster.bus('a').publish('/job', count);
    const report = await cluster.sim.settle(cluster.bus('a').publishConfirmed('/job', 9, { level: 'handled' }), 5000);
    assert.deepEqual([report.confirmed, report.missing, got], [['c'], [], ['c']]);
    await cluster.stop();
  });

  it('rejects if another member takes the event, but an ordinary subscriber on the full node misses it', async () => {
    const cluster = new TestCluster(1, { windowEventsMax: 64 });
    await cluster.add('a', 'b', 'c');
    cluster.bus('b').subscribe('/job', () => undefined);
    for (const name of ['b', 'c']) {
      const member = cluster
        .bus(name)
        .subscribe('/job', () => undefined, { group: { name: 'jobs', strategy: 'oldest' } });
      await cluster.sim.settle(member.ready({ scope: 'cluster' }), 1000);
    }
    cluster.hub.congest('a', 'b', true);
    for (let count = 0; count < 128; count += 1) cluster.bus('a').publish('/job', count);
    await assert.rejects(
      cluster.sim.settle(cluster.bus('a').publishConfirmed('/job', 9), 5000),
      /on b, it was dropped/,
    );
    await cluster.stop();
  });

  it('rejects with the error of the codec for a value that cannot be sent', async () => {
    const cluster = new TestCluster();
    await cluster.add('a', 'b');
    const subscription = cluster.bus('b').subscribe('/n', () => undefined);
    await cluster.sim.settle(subscription.ready({ scope: 'cluster' }), 1000);
    const confirmed = cluster.bus('a').publishConfirmed('/n', { cache: new WeakMap() });
    await assert.rejects(confirmed, { code: 'invalid-value', message: /cache/ });
    await cluster.stop();
  });

  it('reports the results of handlers although the link was lost meanwhile', async () => {
    const cluster = new TestCluster();
    await cluster.add('a', 'b');
    let began = 0;
    const slow = cluster.bus('b').subscribe('/n', async () => {
      began += 1;
      await pause(cluster, 400);
    });
    await cluster.sim.settle(slow.ready({ scope: 'cluster' }), 1000);
    const report = cluster.bus('a').publishConfirmed('/n', 1, { level: 'handled', timeoutMs: 4000 });
    await cluster.sim.runAsync(50);
    assert.equal(began, 1);
    cluster.hub.drop('a', 'b');
    const { confirmed, missing } = await cluster.sim.settle(report, 5000);
    assert.deepEqual([confirmed, missing, began], [['b'], [], 1]);
    await cluster.stop();
  });

  it('waits for the node and not for its handler with delivered, and names a full queue with handled', async () => {
    const cluster = new TestCluster(1, { links: { delayMs: 30 } });
    await cluster.add('a', 'b');
    const options = { concurrencyMax: 1, queueMax: 1, overflow: 'error' } as const;
    const full = cluster.bus('b').subscribe('/n', () => new Promise(() => undefined), options);
    await cluster.sim.settle(full.ready({ scope: 'cluster' }), 1000);
    const bus = cluster.bus('a');
    const usual = await cluster.sim.settle(bus.publishConfirmed('/n', 1, { level: 'delivered' }), 1000);
    assert.deepEqual([usual.confirmed, full.stats.received], [['b'], 1]);
    assert.equal(bus.publish('/n', 2).dropped, 0);
    const { missing } = await cluster.sim.settle(
      bus.publishConfirmed('/n', 4, { level: 'handled' }).catch(recoverReport),
      1000,
    );
    assert.deepEqual(missing, [{ node: 'b', why: 'dropped' }]);
    await cluster.stop();
  });

  it('delivers an event after its deadline when the network is back, and ttlMs counts from its arrival', async () => {
    const cluster = new TestCluster();
    await cluster.add('a', 'b');
    const got: unknown[] = [];
    const sub = cluster.bus('b').subscribe('/n', ({ value }) => void got.push(value));
    await cluster.sim.settle(sub.ready({ scope: 'cluster' }), 1000);
    cluster.hub.congest('a', 'b', true);
    for (const [value, ttl] of [
      ['plain', {}],
      ['short', { ttlMs: 100 }],
    ] as const) {
      const report = cluster
        .bus('a')
        .publishConfirmed('/n', value, { timeoutMs: 200, ...ttl })
        .catch(recoverReport);
      assert.equal((await cluster.sim.settle(report, 1000)).missing.length, 1);
    }
    cluster.hub.congest('a', 'b', false);
    await cluster.sim.runAsync(1000);
    assert.deepEqual(got, ['plain', 'short']);
    await cluster.stop();
  });

  it('resends a result that was lost with its link', async () => {
    const cluster = new TestCluster(1, { links: { delayMs: 30 } });
    await cluster.add('a', 'b');
    let isHandled = false;
    const sub = cluster.bus('b').subscribe('/n', () => void (isHandled = true));
    await cluster.sim.settle(sub.ready({ scope: 'cluster' }), 1000);
    const report = cluster.bus('a').publishConfirmed('/n', 1, { level: 'handled', timeoutMs: 4000 });
    // The result is on its way back, and goes with the link.
    assert.ok(await cluster.sim.runUntil(() => isHandled, 1000));
    cluster.hub.drop('a', 'b');
    const { confirmed, missing } = await cluster.sim.settle(report, 5000);
    assert.deepEqual([confirmed, missing], [['b'], []]);
    await cluster.stop();
  });

  it('counts an event as resent only after its link was lost', async () => {
    const cluster = new TestCluster(1, { links: { delayMs: 30 } });
    await cluster.add('a', 'b');
    const got: unknown[] = [];
    const sub = cluster.bus('b').subscribe('/n', ({ value }) => void got.push(value));
    await cluster.sim.settle(sub.ready({ scope: 'cluster' }), 1000);
    const bus = cluster.bus('a');
    const calm = await cluster.sim.settle(bus.publishConfirmed('/n', 'calm', { level: 'handled' }), 5000);
    assert.deepEqual([calm.confirmed, calm.resent], [['b'], false]);
    const report = bus.publishConfirmed('/n', 'again', { level: 'handled' });
    // It has left and not arrived: it goes with the link.
    await cluster.sim.runAsync(10);
    cluster.hub.drop('a', 'b');
    const { confirmed, missing, resent } = await cluster.sim.settle(report, 5000);
    assert.deepEqual([confirmed, missing, resent, got], [['b'], [], true, ['calm', 'again']]);
    const link = bus.links().find(({ node }) => node === 'b');
    assert.equal(link?.resent, 1);
    await cluster.stop();
  });

  for (const level of ['delivered', 'handled'] as const) {
    it(`chooses another member when the chosen one had left its group (${level})`, async () => {
      const cluster = new TestCluster(1, { links: { delayMs: 30 } });
      await cluster.add('a', 'b', 'c');
      const got: string[] = [];
      const members = ['b', 'c'].map((name) =>
        cluster.bus(name).subscribe('/job', () => void got.push(name), { group: { name: 'jobs', strategy: 'oldest' } }),
      );
      await cluster.sim.settle(Promise.all(members.map((one) => one.ready({ scope: 'cluster' }))), 2000);
      members[0]?.stop();
      const report = await cluster.sim.settle(cluster.bus('a').publishConfirmed('/job', 1, { level }), 5000);
      assert.deepEqual([report.confirmed, report.missing, got], [['c'], [], ['c']]);
      await cluster.stop();
    });
  }

  it('retains no event past its deadline, even if its handler never finishes @slow', async () => {
    const cluster = new TestCluster();
    await cluster.add('a', 'b');
    const sub = cluster.bus('b').subscribe('/n', () => new Promise<void>(() => undefined));
    await cluster.sim.settle(sub.ready({ scope: 'cluster' }), 1000);
    const values: WeakRef<object>[] = [];
    const reports = Array.from({ length: 50 }, (_, index) => {
      const value = { index };
      values.push(new WeakRef(value));
      return cluster.bus('a').publishConfirmed('/n', value, { level: 'handled', timeoutMs: 50 }).catch(recoverReport);
    });
    const missing = (await cluster.sim.settle(Promise.all(reports.splice(0)), 5000)).flatMap(
      (report) => report.missing,
    );
    assert.equal(missing.filter(({ why }) => why === 'deadline').length, 50);
    await cluster.sim.runAsync(1000);
    await collectGarbage();
    assert.equal(values.filter((value) => value.deref() !== undefined).length, 0);
    await cluster.stop();
  });

  it('has sent its final number when `sayFinal` resolves, so that leaving immediately causes no gap', async () => {
    const cluster = new TestCluster(1, { links: { delayMs: 50 } });
    await cluster.add('a', 'b');
    const gaps: Gap[] = [];
    const options = { onGap: (gap: Gap): void => void gaps.push(gap) };
    const sub = cluster.bus('b').subscribe('/n', () => undefined, options);
    const blocking = cluster.bus('b').subscribe('/n', () => undefined, { ...options, overflow: 'block' });
    await cluster.sim.settle(Promise.all([sub, blocking].map((one) => one.ready({ scope: 'cluster' }))), 2000);
    cluster.bus('a').publish('/n', 1);
    await cluster.sim.runAsync(1000);
    await cluster.sim.settle(cluster.bus('a').sayFinal(2000), 5000);
    cluster.hub.remove('a', 'left');
    await cluster.sim.runAsync(1000);
    assert.deepEqual(gaps, []);
    await cluster.stop();
  });
});

function pause(cluster: TestCluster, ms: number): Promise<void> {
  return new Promise((resolve) => {
    cluster.sim.setTimer(after(cluster.sim.now(), ms), resolve);
  });
}
