import { deepEqual, throws } from 'node:assert/strict';
import { z } from 'zod';
import { createLocalBus, defineEvent } from '../../../src/index.ts';
import { TestCluster } from './three-nodes.ts';

describe('defineEvent', () => {
  const report = defineEvent(
    '/{site}/{id}/report',
    z.object({ tenths: z.number().transform((tenths) => tenths / 10) }),
  );

  it('converts a value once, and returns captures as they were published', () => {
    const bus = createLocalBus({ logger: false });
    const got: [string, string, number][] = [];
    report.subscribe(bus, ({ captures, value }) => got.push([captures.site, captures.id, value.tenths]), {
      where: { site: '*' },
      priority: 1,
    });
    report.publish(bus, { site: '*', id: 'a/b' }, { tenths: 215 });
    report.publish(bus, { site: 'north', id: 'c' }, { tenths: 1 });
    deepEqual(got, [['*', 'a/b', 21.5]]);
  });

  it('refuses a wrong value at the publisher, and reports one that others have published', () => {
    const bus = createLocalBus({ logger: false });
    const seen: unknown[] = [];
    bus.onFault(({ error }) => seen.push(error.code));
    report.subscribe(bus, (event) => seen.push(event));
    // @ts-expect-error -- the value has a wrong type
    throws(() => report.publish(bus, { site: 's', id: 'a' }, { tenths: '1' }), { code: 'invalid-value' });
    // @ts-expect-error -- a name is missing
    throws(() => report.publish(bus, { site: 's' }, { tenths: 1 }), /give a string for \{id\}/);
    bus.publish('/s/a/report', 'hot');
    deepEqual(seen, ['invalid-value']);
  });

  it('gives local and remote handlers the same value for a row with class instances', async () => {
    const cluster = new TestCluster();
    await cluster.add('a', 'b');
    const placed = defineEvent('/placed', z.object({ link: z.unknown().pipe(z.string()) }));
    const got: unknown[] = [];
    for (const node of ['a', 'b']) placed.subscribe(cluster.bus(node), ({ value }) => void got.push(value));
    await cluster.sim.runAsync(100);
    placed.publish(cluster.bus('a'), {}, { link: new URL('https://example.com/') });
    throws(() => placed.publish(cluster.bus('a'), {}, { link: new Date(0) }), { code: 'invalid-value' });
    await cluster.sim.runAsync(100);
    deepEqual(got, [{ link: 'https://example.com/' }, { link: 'https://example.com/' }]);
    await cluster.stop();
  });

  it('passes an instance to a local handler whose schema expects it', () => {
    const bus = createLocalBus({ logger: false });
    const placed = defineEvent('/placed', z.instanceof(URL));
    const link = new URL('https://example.com/');
    const got: boolean[] = [];
    placed.subscribe(bus, ({ value }) => got.push(value === link));
    placed.publish(bus, {}, link);
    deepEqual(got, [true]);
  });

  it('refuses a topic that is malformed or has an unnamed wildcard', () => {
    for (const topic of ['/a/**', '/a/*', 'a/{id}', '/a//b', '/a,b', '/{id}/{id}', '/a{id}', '/{1}', '/#/a', '']) {
      throws(() => defineEvent(topic, z.number()), { code: 'invalid-topic' }, topic);
    }
    for (const topic of ['/a', '/{a}/{b_1}/', '/+/a/#']) deepEqual(defineEvent(topic).topic, topic);
  });
});
