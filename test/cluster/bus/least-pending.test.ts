import assert from 'node:assert/strict';
import { sleep } from '../../../src/base/time/waiting.ts';
import type { BusSubscription, EventHandler, SubscribeOptions } from '../../../src/cluster/bus/api.ts';
import { TestCluster } from './three-nodes.ts';

const group = { name: 'mail', strategy: 'least-pending' } as const;
const idle = (): void => undefined;
const stuck = (): Promise<never> => new Promise(() => undefined);

describe('bus/a least-pending group', () => {
  let cluster: TestCluster;
  beforeEach(async () => {
    cluster = new TestCluster();
    await cluster.add('a', 'b', 'c', 'd');
  });
  afterEach(() => cluster.stop());

  async function join(node: string, handler: EventHandler, options: SubscribeOptions = {}): Promise<BusSubscription> {
    const member = cluster.bus(node).subscribe('/mail', handler, { group, ...options });
    await cluster.sim.settle(member.ready({ scope: 'cluster' }), 1000);
    return member;
  }

  /** Publishes four events every 20 ms. */
  async function publish(node: string, count: number, alongside: () => void = idle): Promise<void> {
    for (let sent = 0; sent < count; sent += 4) {
      alongside();
      assert.equal(cluster.bus(node).publishMany('/mail', [1, 2, 3, 4]).dropped, 0);
      await cluster.sim.runAsync(20);
    }
    await cluster.sim.runAsync(200);
  }

  for (const overflow of ['drop-oldest', 'block'] as const) {
    for (const [stuckNode, idleNode] of ['bc', 'ab', 'ba', 'bb', 'aa']) {
      it(`avoids a stuck member on ${stuckNode} for an idle one on ${idleNode} (${overflow})`, async () => {
        const bad = await join(stuckNode ?? '', stuck, { overflow });
        const good = await join(idleNode ?? '', idle, { overflow });
        await publish('a', 200);
        assert.ok(bad.stats.received <= 4, `the stuck member got ${bad.stats.received}`);
        assert.equal(good.stats.handled, 200 - bad.stats.received);
      });
    }
  }

  it('gives a slow member no more than it can finish', async () => {
    const slow = await join('b', () => sleep(cluster.sim, 100), { concurrencyMax: 1 });
    await join('c', () => sleep(cluster.sim, 2), { concurrencyMax: 1 });
    await publish('a', 400);
    assert.ok(slow.stats.handled >= 15, `the slow member handled ${slow.stats.handled}`);
    assert.ok(slow.stats.queued <= 4, `${slow.stats.queued} events wait for the slow member`);
  });

  async function publishBurst(count: number): Promise<void> {
    for (let sent = 0; sent < count; sent += 1) cluster.bus('a').publish('/mail', sent);
    await cluster.sim.runAsync(100);
  }

  for (const [stuckNode = '', otherNode = ''] of ['bc', 'ab', 'ba', 'aa']) {
    it(`keeps a burst from a stuck member on ${stuckNode} while one on ${otherNode} makes progress`, async () => {
      const bad = await join(stuckNode, stuck);
      await join(otherNode, () => sleep(cluster.sim, 5));
      await publish('a', 100);
      await publishBurst(400);
      assert.ok(bad.stats.received <= 21, `the stuck member got ${bad.stats.received}`);
    });
  }

  for (const nodes of ['bc', 'ab']) {
    it(`splits a burst evenly between members on ${nodes} whose events all take long`, async () => {
      const work = (): Promise<void> => sleep(cluster.sim, 3000);
      const members = [await join(nodes.charAt(0), work), await join(nodes.charAt(1), work)];
      await publishBurst(2);
      await cluster.sim.runAsync(3500);
      await publishBurst(1);
      await cluster.sim.runAsync(2000);
      await publishBurst(99);
      assert.deepEqual(
        members.map(({ stats }) => stats.received),
        [51, 51],
      );
    });

    it(`gives a member on ${nodes[0]} its share again when only one of its handlers hangs`, async () => {
      let count = 0;
      const member = await join(nodes.charAt(0), () => ((count += 1) === 1 ? stuck() : sleep(cluster.sim, 50)));
      await join(nodes.charAt(1), () => sleep(cluster.sim, 50));
      await publishBurst(2);
      await cluster.sim.runAsync(2000);
      await publish('a', 40);
      const before = member.stats.received;
      await publishBurst(99);
      assert.equal(member.stats.received - before, 49);
    });
  }

  it('counts the events of other publishers', async () => {
    const bad = await join('b', stuck);
    await publish('d', 100);
    await join('c', () => sleep(cluster.sim, 200));
    await publish('a', 200);
    assert.ok(bad.stats.received <= 104, `the stuck member got ${bad.stats.received}`);
  });

  it('counts an event in each of its groups, also in one with a long name outside ASCII', async () => {
    const options = { group: { name: 'ü'.repeat(100), strategy: 'least-pending' } } as const;
    const stuckMembers = [await join('b', stuck), await join('c', stuck, options)];
    const idleMembers = [await join('c', idle), await join('b', idle, options)];
    await publish('a', 200);
    for (const [index, { stats }] of stuckMembers.entries()) {
      assert.ok(stats.received <= 4, `a stuck member got ${stats.received}`);
      assert.equal(idleMembers[index]?.stats.handled, 200 - stats.received);
    }
  });

  it('does not count events for other subscriptions of a node', async () => {
    const bad = await join('b', stuck);
    await join('c', idle);
    await cluster.sim.settle(cluster.bus('c').subscribe('/other', idle).ready({ scope: 'cluster' }), 1000);
    await publish('a', 200, () => void cluster.bus('a').publishMany('/other', Array.from({ length: 50 })));
    assert.ok(bad.stats.received <= 4, `the stuck member got ${bad.stats.received}`);
  });

  for (const how of ['finishes', 'is replaced', 'finishes while the link is down'] as const) {
    it(`uses a node again when its stuck member ${how}`, async () => {
      let release = idle;
      const gate = new Promise<void>((resolve) => (release = resolve));
      let member = await join('b', () => gate);
      await publish('a', 40);
      await join('c', idle);
      if (how === 'finishes while the link is down') cluster.hub.cut('a', 'b');
      if (how === 'is replaced') {
        member.stop();
        member = await join('b', idle);
      } else release();
      await cluster.sim.runAsync(200);
      if (how === 'finishes while the link is down') cluster.hub.heal('a', 'b');
      await cluster.sim.runAsync(1000);
      const before = member.stats.received;
      await publish('a', 40);
      assert.equal(member.stats.received - before, 20);
    });
  }

  it('avoids a responder whose requests stay open, until they are cancelled', async () => {
    let stuckRequests = 0;
    const onStuck = (): Promise<never> => {
      stuckRequests += 1;
      return stuck();
    };
    for (const [node, handler] of [['b', onStuck] as const, ['c', () => 'ok'] as const]) {
      await cluster.sim.settle(cluster.bus(node).respond('/ask', handler, { group }).ready({ scope: 'cluster' }), 1000);
    }
    for (const round of [1, 2]) {
      const requests: Promise<unknown>[] = [];
      for (let index = 0; index < 30; index += 1) {
        requests.push(Promise.allSettled([cluster.bus('a').request('/ask', index, { timeoutMs: 2000 })]));
        await cluster.sim.runAsync(20);
      }
      await cluster.sim.settle(Promise.all(requests), 3000);
      assert.equal(stuckRequests, round);
    }
  });
});
