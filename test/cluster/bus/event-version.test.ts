import assert from 'node:assert/strict';
import { z } from 'zod';
import { type LogFields, silentLogger } from '../../../src/base/logger.ts';
import type { GroupStrategy } from '../../../src/cluster/bus/api.ts';
import { defineEvent } from '../../../src/cluster/bus/define-event.ts';
import { readPatternInterest, writePatternInterest } from '../../../src/cluster/bus/machine/interest-row.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { SimCluster } from '../../../src/testing/index.ts';
import { TestCluster } from './three-nodes.ts';

const topic = '/order/{id}/placed';
const before = z.object({ cents: z.number() });
const unversioned = defineEvent(topic, before);
const older = defineEvent(topic, before, { version: '1.0.0' });
const newer = defineEvent(topic, before.extend({ coupon: z.string().optional() }), { version: '1.1.0' });
const order = { cents: 100, coupon: 'half' };

describe('the version of a typed event', () => {
  let cluster: TestCluster;
  let warnings: (LogFields | undefined)[];
  let got: string[];
  const mismatch = { event: '/order/*/placed', published: '1.1.0', subscribed: '1.0.0' };

  beforeEach(async () => {
    [warnings, got] = [[], []];
    cluster = new TestCluster(1, { logger: { ...silentLogger, warn: (_, fields) => void warnings.push(fields) } });
    await cluster.add('a', 'b', 'c');
  });
  afterEach(() => cluster.stop());

  function join(node: string, event: Pick<typeof older, 'subscribe'>, strategy?: GroupStrategy) {
    const options = strategy === undefined ? {} : { group: { name: 'billing', strategy } };
    return event.subscribe(cluster.bus(node), () => void got.push(node), options);
  }

  async function publish(event: Pick<typeof newer, 'publish'>, count = 20): Promise<readonly string[]> {
    await cluster.sim.runAsync(100);
    got = [];
    for (let id = 0; id < count; id += 1) event.publish(cluster.bus('a'), { id: String(id) }, order);
    await cluster.sim.runAsync(100);
    assert.equal(got.length % count, 0);
    return [...new Set(got)].toSorted();
  }

  for (const strategy of ['random', 'local-first', 'least-pending'] as const) {
    it(`makes a ${strategy} group prefer members that have it, and warns once without one`, async () => {
      join('a', older, strategy);
      join('b', unversioned, strategy);
      const upToDate = join('c', newer, strategy);
      assert.deepEqual([await publish(newer), warnings], [['c'], []]);
      upToDate.stop();
      await cluster.kill('b');
      assert.deepEqual([await publish(newer), warnings], [['a'], [mismatch]]);
    });
  }

  it('lets older events go to older and newer members, without a warning', async () => {
    join('b', older, 'random');
    join('c', newer, 'random');
    assert.deepEqual([await publish(older), await publish(unversioned), warnings], [['b', 'c'], ['b', 'c'], []]);
  });

  it('does not move the keys of a by-key group', async () => {
    join('b', older, 'by-key');
    join('c', newer, 'by-key');
    assert.deepEqual([await publish(newer), warnings], [['b', 'c'], [mismatch]]);
  });

  it('is reported by an observer without a version, for ten minutes', async () => {
    const observer = unversioned.observe(cluster.bus('b')).subscribe(() => got.push('b'));
    assert.deepEqual(await publish(newer), ['b']);
    const { versionMismatches } = cluster.bus('b');
    assert.deepEqual(versionMismatches.list(), [{ ...mismatch, subscribed: 'none' }]);
    await cluster.sim.runAsync(600_000);
    assert.deepEqual(versionMismatches.list(), []);
    observer.unsubscribe();
  });

  it('is no longer reported once the older subscription has stopped', async () => {
    const subscription = join('b', older);
    await publish(newer);
    assert.deepEqual(cluster.bus('b').versionMismatches.list(), [mismatch]);
    subscription.stop();
    assert.deepEqual(cluster.bus('b').versionMismatches.list(), []);
    join('b', older);
    await publish(newer);
    assert.deepEqual([cluster.bus('b').versionMismatches.list(), warnings], [[mismatch], [mismatch]]);
  });

  it('lets an event reach an older subscriber, whatever strictVersions says', async () => {
    join('b', defineEvent(topic, before, { version: '1.0.0', strictVersions: true }));
    await cluster.sim.runAsync(100);
    const report = await cluster.sim.settle(newer.publishConfirmed(cluster.bus('a'), { id: '1' }, order), 1000);
    assert.deepEqual([report.confirmed, got, warnings], [['b'], ['b'], [mismatch]]);
  });

  it('does not apply to another event that has copied the headers', async () => {
    const bus = cluster.bus('b');
    newer.subscribe(bus, ({ headers }) => bus.publish('/billed', 1, { headers }));
    defineEvent('/billed', { version: '1.0.0' }).subscribe(bus, () => void got.push('billed'));
    assert.deepEqual([await publish(newer), warnings], [['billed'], []]);
  });

  it('does not steer the groups of another event that has copied the headers', async () => {
    const bus = cluster.bus('a');
    newer.subscribe(bus, ({ headers }) => bus.publish('/billed', 1, { headers }));
    const group = { name: 'mail', strategy: 'random' } as const;
    for (const [node, version] of Object.entries({ b: '1.0.0', c: '1.1.0' })) {
      defineEvent('/billed', { version }).subscribe(cluster.bus(node), () => void got.push(node), { group });
    }
    assert.deepEqual(await publish(newer), ['b', 'c']);
  });

  it('must be a semantic version', () => {
    assert.throws(() => defineEvent(topic, { version: '1.0' }), { code: 'invalid-options' });
  });

  it('is appended to an interest row, after the other fields', () => {
    const group = { name: 'g', strategy: 'random', order: 1, members: 2 } as const;
    for (const ids of [undefined, ['stream']]) {
      const row = { plain: 1, ...(ids && { ids }), groups: [group, { ...group, name: 'h' }] };
      const versioned = { ...row, groups: [group, { ...group, name: 'h', version: '1.1.0' }] };
      const [short, long] = [writePatternInterest(row), writePatternInterest(versioned)];
      assert.deepEqual(long.subarray(0, short.length), short);
      assert.deepEqual([readPatternInterest(short), readPatternInterest(long)], [row, versioned]);
    }
  });
});

describe('the version of a typed event in a stream', () => {
  it('raises a health notice for an older reader, until a suitable one is created @slow', async () => {
    const cluster = new SimCluster(1, ['a']);
    await cluster.startAll({ data: 'data' });
    const node = cluster.node('a');
    const stream = await cluster.settle(node.streams.define('orders'));
    await cluster.settle(newer.append(stream, { id: '1' }, order));
    const events = await cluster.settle(Array.fromAsync(older.read(stream, { untilNow: true })));
    assert.deepEqual(
      events.map(({ value }) => value),
      [{ cents: 100 }],
    );
    assert.match(JSON.stringify(healthOf(hostOf(node)).notices()), /placed 1\.1\.0 at a receiver of version 1\.0\.0/);
    newer.read(stream);
    assert.deepEqual(healthOf(hostOf(node)).notices(), []);
  });
});
