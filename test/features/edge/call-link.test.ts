import assert from 'node:assert/strict';
import { call, defineService, oneWay, stream } from '../../../src/cluster/rpc/contract.ts';
import { CallLink } from '../../../src/features/edge/call-link.ts';
import type { CallMessage } from '../../../src/features/edge/call-message.ts';
import { EdgePair } from './edge-pair.ts';

const machine = defineService('machine', {
  version: '1.0.0',
  methods: { run: call<number, string>(), fail: call(), note: oneWay<string>(), count: stream<number, number>() },
});
const prices = defineService('prices', { version: '1.0.0', methods: { find: call<string, number>() } });
const secret = defineService('secret', { version: '1.0.0', methods: { read: call<void, string>() } });

describe('calls between an edge and its hub', () => {
  it('work in both directions, as far as the account allows', async () => {
    const pair = new EdgePair(71, { account: { call: ['prices'], serve: ['machine'] } });
    await pair.start();
    const [hub, edge] = [pair.cluster.node('hub').rpc, pair.cluster.node('edge').rpc];
    const notes: string[] = [];
    edge.register(machine, {
      run: (speed, { caller }) => `${speed} for ${caller}`,
      fail: () => {
        throw new Error('the machine is broken');
      },
      note: (text) => notes.push(text),
      count: function* count(most) {
        for (let number = 1; number <= most; number += 1) yield number;
      },
    });
    edge.register(secret, { read: () => 'of the edge' });
    hub.register(prices, { find: (name) => name.length });
    hub.register(secret, { read: () => 'of the hub' });
    await pair.cluster.pass(1000);

    const atEdge = hub.client(machine);
    assert.match(await pair.settle(atEdge.run(7)), /^7 for /);
    assert.match(await pair.settle(atEdge.run(8, { tags: { edge: 'edge1' } })), /^8 for /);
    await assert.rejects(pair.settle(atEdge.fail()), /the machine is broken/);
    await pair.settle(atEdge.note('hello'));
    const items: number[] = [];
    const read = async (most: number, until: number): Promise<void> => {
      for await (const item of atEdge.count(most)) if (items.push(item) === until) break;
    };
    await pair.settle(read(500, 500));
    assert.deepEqual(items.slice(-2), [499, 500]);
    items.length = 0;
    await pair.settle(read(1_000_000_000, 100));
    assert.equal(items.length, 100);
    assert.deepEqual(notes, ['hello']);

    assert.equal(await pair.settle(edge.client(prices).find('oil')), 3);
    assert.equal(await pair.settle(hub.client(secret).read()), 'of the hub');
    assert.equal(await pair.settle(edge.client(secret).read()), 'of the edge');
    assert.equal(hub.instances(secret).length, 1);
    assert.ok(hub.instances().every(({ service, id }) => !service.name.startsWith('scalebus.') || id === 'node'));
    await pair.stop();
  });

  it('reach no older server on the other side, whichever version was registered last', async () => {
    const pair = new EdgePair(74, { account: { call: ['prices'] } });
    await pair.start();
    const [hub, edge] = [pair.cluster.node('hub').rpc, pair.cluster.node('edge').rpc];
    const newer = defineService('prices', { version: '1.1.0', methods: prices.methods });
    hub.register(prices, { find: () => 0 }, { id: 'first' });
    hub.register(newer, { find: () => 1 }, { id: 'newer' });
    hub.register(prices, { find: () => 0 }, { id: 'last' });
    await pair.cluster.pass(1000);
    const calls = Array.from({ length: 20 }, () => edge.client(newer).find('oil'));
    assert.deepEqual(new Set(await pair.settle(Promise.all(calls))), new Set([1]));
    await pair.stop();
  });

  it('give the edge only the log id of an unexpected error at the hub', async () => {
    const pair = new EdgePair(72, { account: { call: ['prices'], request: ['/price'] } });
    await pair.start();
    const [hub, edge] = [pair.cluster.node('hub'), pair.cluster.node('edge')];
    const find = (): Promise<number> => Promise.reject(new Error('params: ann@example.com'));
    hub.rpc.register(prices, { find });
    hub.bus.respond('/price', find);
    await pair.cluster.pass(1000);
    const hidden = { code: 'remote', message: /^\[remote\] an unexpected error occurred \(log id \w{8}\)/ };
    await assert.rejects(pair.settle(edge.rpc.client(prices).find('oil')), hidden);
    await assert.rejects(pair.settle(edge.bus.request('/price', 'oil')), hidden);
    await pair.stop();
  });

  it('register no service whose offer is read after the link has closed', async () => {
    const pair = new EdgePair(73, {});
    await pair.start();
    const { rpc } = pair.cluster.node('hub');
    const offers: CallMessage[] = [];
    const registered: string[] = [];
    const register = ({ name }: { readonly name: string }) => {
      registered.push(name);
      return () => undefined;
    };
    const link = new CallLink({ rpc, principal: undefined, register, send: (message) => offers.push(message) });
    rpc.register(prices, { find: () => 1 });
    await pair.cluster.pass(100);
    link.stop();
    for (const offer of offers) link.receive(offer);
    assert.deepEqual([offers.length, registered], [1, []]);
  });

  it('stay in the local cluster if it has the service', async () => {
    const pair = new EdgePair(72, { account: { call: ['*'], serve: ['*'] } });
    await pair.start();
    for (const name of ['hub', 'edge']) {
      pair.cluster.node(name).rpc.register(secret, { read: () => name });
    }
    await pair.cluster.pass(1000);
    for (const name of ['hub', 'edge']) {
      const { rpc } = pair.cluster.node(name);
      assert.equal(rpc.instances(secret).length, 2);
      const answers = await pair.settle(Promise.all(Array.from({ length: 20 }, () => rpc.client(secret).read())));
      assert.deepEqual([...new Set(answers)], [name]);
    }
    const { rpc } = pair.cluster.node('hub');
    assert.equal(await pair.settle(rpc.client(secret).read(undefined, { tags: { edge: 'edge1' } })), 'edge');
    await pair.stop();
  });

  it('fail when the link is lost, and work again when it is back', async () => {
    const pair = new EdgePair(73, { account: { serve: ['machine'] } });
    await pair.start();
    let isStuck = true;
    pair.cluster.node('edge').rpc.register(machine, {
      run: (speed) => (isStuck ? new Promise<string>(() => undefined) : `${speed}`),
      fail: () => undefined,
      note: () => undefined,
      count: () => [],
    });
    await pair.cluster.pass(1000);
    const { rpc } = pair.cluster.node('hub');
    await assert.rejects(pair.settle(rpc.client(machine).run(1, { timeoutMs: 500 })), { code: 'deadline-exceeded' });
    const lost = assert.rejects(rpc.client(machine).run(1, { timeoutMs: 60_000 }), { code: 'link-lost' });
    await pair.cluster.pass(100);
    pair.cluster.network.faults.isolate('edge');
    await pair.settle(lost, 60_000);
    await assert.rejects(pair.settle(rpc.client(machine).run(1)), { code: 'no-responders' });
    isStuck = false;
    pair.cluster.network.faults.heal();
    await pair.cluster.pass(60_000);
    assert.equal(await pair.settle(rpc.client(machine).run(2)), '2');
    await pair.stop();
  });
});
