import assert from 'node:assert/strict';
import { call, defineService } from '../../../src/cluster/rpc/contract.ts';
import { EdgePair } from './edge-pair.ts';

const methods = { far: call<unknown, unknown>() };
const echo = defineService('echo', { version: '1.0.0', methods });
const changer = defineService('changer', { version: '1.0.0', methods });

const mebibyte = 1024 * 1024;

describe('a hub', () => {
  it('keeps the order of small events and of large ones @slow', async () => {
    const pair = new EdgePair(1, { account: { publish: ['/data'] } });
    await pair.start();
    const got: unknown[] = [];
    pair.cluster.node('hub').bus.subscribe('/data', ({ value }) => got.push(value));
    await pair.cluster.pass(3000);
    const long = Array.from({ length: 8000 }, (_, at) => ({ at, id: 'b1', value: 1.5 }));
    const sent = [1, long, 2, new Uint8Array(100_000), long.toReversed(), 3];
    for (const value of sent) pair.cluster.node('edge').bus.publish('/data', value);
    await pair.cluster.pass(3000);
    assert.deepEqual(got, sent);
  });

  it('passes a large event to its other nodes, and counts its size @slow', async () => {
    const pair = new EdgePair(1, {
      account: { publish: ['/data'], quotas: { messageBytesMax: 400_000 } },
      others: ['other'],
    });
    await pair.start();
    const other = await pair.settle(pair.cluster.start('other'));
    const got: unknown[] = [];
    other.bus.subscribe('/data', ({ value }) => got.push(value));
    await pair.cluster.pass(3000);
    const readings = (length: number): unknown => Array.from({ length }, (_, at) => ({ at, id: 'b1', value: 1.5 }));
    const sent = [readings(8000), 1, 'ä'.repeat(150_000)];
    for (const value of [...sent, readings(16_000), 'ä'.repeat(300_000)]) {
      pair.cluster.node('edge').bus.publish('/data', value);
    }
    await pair.cluster.pass(3000);
    assert.deepEqual(got, sent);
  });

  it('forwards large values from an edge in every direction @slow', async function pass() {
    this.timeout(120_000);
    const [all, key] = [['/**'], 'the key of the other edge'];
    const rights = { publish: all, subscribe: all, request: all, answer: ['/edge'], call: ['*'] };
    const accounts = { edge1: { ...rights, key }, edge2: { key, subscribe: all, request: ['/edge'] } };
    const pair = new EdgePair(1, { hubNode: { accounts }, edge: { key }, others: ['other', 'second'] });
    await pair.start();
    const { cluster } = pair;
    const link = { hub: ['hub:7700'], name: 'edge2', key };
    const second = await pair.settle(cluster.start('second', { data: 'data', label: 'two', seeds: [], edge: link }));
    const [edge, other] = [cluster.node('edge'), await pair.settle(cluster.start('other'))];
    const sent = Array.from({ length: 8000 }, (_, at) => ({ at, id: 'b1', value: 1.5 }));
    const got: unknown[] = [];
    const take = (value: unknown): number => got.push(value);
    await pair.define('hub', 'kept', { topics: ['/data'] });
    second.bus.subscribe('/data', ({ value }) => take(value));
    other.bus.respond('/other', ({ value }) => take(value));
    other.rpc.register(echo, { far: take });
    const hub = cluster.node('hub');
    hub.rpc.register(changer, {
      far: (input) => hub.rpc.invoke('echo', 'far', Object.assign(input ?? {}, { 0: 'new' })),
    });
    edge.bus.respond('/edge', () => sent);
    await cluster.pass(5000);
    edge.bus.publish('/data', sent);
    await pair.settle(edge.bus.request('/other', sent));
    await pair.settle(edge.rpc.invoke('echo', 'far', sent));
    for (const asker of [other, second]) take((await pair.settle(asker.bus.request('/edge', 1))).value);
    assert.deepEqual(
      [...got, ...(await pair.values('hub', 'kept'))],
      Array.from({ length: 6 }, () => sent),
    );
    // A handler of the hub may change its input before it passes it on.
    await pair.settle(edge.rpc.invoke('changer', 'far', sent));
    assert.deepEqual(got.at(-1), ['new', ...sent.slice(1)]);
  });

  it('drops a message above the size limit, and continues @slow', async () => {
    const pair = new EdgePair(1, { account: { publish: ['/data'] } });
    await pair.start();
    const sizes: number[] = [];
    pair.cluster.node('hub').bus.subscribe('/data', ({ value }) => sizes.push((value as Uint8Array).length / mebibyte));
    for (const size of [17, 19, 1]) {
      await pair.cluster.pass(10_000);
      pair.cluster.node('edge').bus.publish('/data', new Uint8Array(size * mebibyte));
    }
    await pair.cluster.pass(10_000);
    assert.deepEqual(sizes, [17, 1]);
  });
});
