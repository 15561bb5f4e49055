import assert from 'node:assert/strict';
import { z } from 'zod';
import { Plant } from './plant.ts';

describe('resource kinds', function () {
  this.timeout(120_000);

  for (const state of ['', 'each: key, select: { before: previous },']) {
    for (const nodes of ['[b]', '[a, b, c]']) {
      it(`rule: gets the events that follow a wait (${state ? 'with' : 'no'} state, on ${nodes}) @slow`, async () => {
        const plant = await Plant.of({ a: {}, b: {}, c: {} });
        const seen: string[] = [];
        const outputs = plant.node('a').bus.subscribe('/out/*', ({ topic }) => void seen.push(topic));
        await plant.settle(outputs.ready({ scope: 'cluster' }));
        // The subscriptions of `b` reach `c` later than its report reaches `a`.
        plant.network.faults.setEdge('b', 'c', { delayMinMs: 100, delayMaxMs: 100 });
        const { revision } = await plant.commit(
          `{ kind: rule, name: r, nodes: ${nodes}, from: "/in/{key}", ${state} to: "/out/{key}" }`,
        );
        const publishAll = (): void => {
          for (const name of plant.running) plant.node(name).bus.publish(`/in/${name}`, 1);
        };
        await plant.settle(plant.resources.wait(revision).then(publishAll));
        await plant.pass(10_000);
        assert.deepEqual(seen.toSorted(), ['/out/a', '/out/b', '/out/c']);
      });
    }
  }

  it('rule: each event is processed by exactly one version while the rule changes', async () => {
    const plant = await Plant.of({ a: {}, b: {}, c: {} });
    const rule = (to: string, from = '/in'): string =>
      `{ kind: rule, name: r, nodes: [b, c], from: ${from}, to: /out/${to} }`;
    const { bus } = plant.node('a');
    const seen: string[] = [];
    bus.subscribe('/out/*', ({ topic, value }) => void seen.push(`${topic} ${String(value)}`));
    await plant.apply(rule('old'));
    for (let index = 0; index < 100; index += 1) {
      bus.publish('/in', index);
      if (index === 20) void plant.resources.apply([{ file: 'f', text: rule('new') }]);
      await plant.pass(1);
    }
    await plant.pass(100);
    assert.deepEqual([seen.length, seen[0], seen[99]], [100, '/out/old 0', '/out/new 99']);
    await plant.apply(rule('new', '/other'));
    for (const topic of ['/in', '/other']) bus.publish(topic, topic);
    await plant.pass(100);
    assert.deepEqual(seen.slice(100), ['/out/new /other']);
  });

  it('stream: has one leader, and keeps its records through a change and a deletion', async () => {
    const plant = await Plant.of({ a: {}, b: { data: 'data' }, c: { data: 'data' } });
    const { bus, streams } = plant.node('a');
    for (const topic of ['/one', '/two']) {
      await plant.apply(`{ kind: stream, name: s, topics: [${topic}] }`);
      for (const each of ['/one', '/two']) bus.publish(each, 1);
      await plant.pass(1000);
    }
    await plant.done(plant.resources.delete(['stream/s']));
    const topics: string[] = [];
    const read = async (): Promise<void> => {
      for await (const { topic } of (await streams.open('s')).read({ untilNow: true, onGap: () => undefined })) {
        topics.push(topic);
      }
    };
    await plant.settle(read());
    assert.deepEqual(topics, ['/one', '/two']);
  });

  it('stream: is ready on all nodes that concurrently apply it as a strict stream', async () => {
    const plant = await Plant.of({ a: { data: 'data' }, b: { data: 'data' }, c: { data: 'data' } });
    const files = [{ file: 'f', text: '{ kind: stream, name: s, strict: true }' }];
    const nodes = plant.running.map((name) => plant.node(name));
    for (const commit of nodes.map(({ resources }) => resources.apply(files))) await plant.done(commit);
    const appending = nodes.map(async ({ streams }) => (await (await streams.open('s')).append(1)).sequence);
    assert.deepEqual(new Set(await plant.settle(Promise.all(appending))), new Set([1, 2, 3]));
  });

  it('stream: fails with advice if no node has a data directory', async () => {
    const plant = await Plant.of({ a: {} });
    const [report] = await plant.try('{ kind: stream, name: s }');
    assert.equal(report?.state, 'failed');
    assert.match(report.resources[0]?.reason ?? '', /--data/);
  });

  it('account and role: a connected edge gains and loses its permissions', async () => {
    const plant = await Plant.of({ a: { key: 'the key of the cluster' } });
    const key = '00123456789012345678';
    const edge = await plant.settle(
      plant.start('e', { data: 'data', label: 'e', seeds: [], edge: { hub: ['a:7700'], key } }),
    );
    const seen: string[] = [];
    plant.node('a').bus.subscribe('/t/*', ({ topic }) => void seen.push(topic));
    const arriving = async (): Promise<string[]> => {
      await plant.pass(40_000);
      for (const topic of ['/t/1', '/t/2']) edge.bus.publish(topic, 1);
      await plant.pass(1000);
      return seen.splice(0);
    };
    assert.deepEqual(await arriving(), []);
    await plant.apply(
      `{ kind: account, name: e, key: ${key}, roles: [r] }`,
      '{ kind: role, name: r, publish: [/t/1] }',
    );
    assert.deepEqual(await arriving(), ['/t/1']);
    await plant.apply('{ kind: role, name: r, publish: [/t/2] }');
    assert.deepEqual(await arriving(), ['/t/2']);
    await plant.done(plant.resources.delete(['account/e']));
    assert.deepEqual(await arriving(), []);
  });

  it('account: does not replace an account of the options', async () => {
    const plant = await Plant.of({ a: { accounts: { e: 'a very long secret text' } } });
    await assert.rejects(
      plant.commit('{ kind: account, name: e, key: another long secret text }'),
      /options of the node/,
    );
  });

  it('config: fails while its watcher throws, and redelivers the value', async () => {
    const plant = await Plant.of({ a: {} });
    const taken: unknown[] = [];
    let isBroken = true;
    plant.node('a').config.watch('limits', z.number(), (value) => {
      if (value !== undefined) taken.push(isBroken ? assert.fail('not now') : value);
    });
    const [report] = await plant.try('{ kind: config, name: limits, value: 1 }');
    assert.equal(report?.state, 'failed');
    isBroken = false;
    await plant.pass(30_000);
    assert.deepEqual([taken, (await plant.settle(plant.resources.status()))[0]?.state], [[1], 'ready']);
  });

  it('config: each watcher gets each value once, and the schema of another node rejects an invalid one', async () => {
    const plant = await Plant.of({ a: {}, b: {} });
    const limits = (max: string): string => `kind: config\nname: limits\nvalue:\n  max: ${max}`;
    const schema = z.object({ max: z.number() });
    const [first, second]: [unknown[], unknown[]] = [[], []];
    await plant.apply(limits('1'));
    const stop = plant.node('b').config.watch('limits', schema, (value) => first.push(value?.max));
    await assert.rejects(plant.commit(limits('many')), /plant.yaml:4:3: max: /);
    plant.node('b').config.watch('limits', schema, (value) => second.push(value?.max));
    await plant.apply(limits('2'));
    stop();
    await plant.done(plant.resources.delete(['config/limits']));
    assert.deepEqual(
      [first, second],
      [
        [1, 2],
        [1, 2, undefined],
      ],
    );
  });
});
