import assert from 'node:assert/strict';
import { from, mergeMap, NEVER, of, range } from 'rxjs';
import * as z from 'zod';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { call, defineService, oneWay, stream } from '../../../src/cluster/rpc/contract.ts';
import type { NodeRpc } from '../../../src/cluster/rpc/node-rpc.ts';
import type { RpcStream } from '../../../src/cluster/rpc/service-types.ts';
import { must } from '../../../src/base/assert.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { type LogFields, silentLogger } from '../../../src/base/logger.ts';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import { MemoryRpc } from '../../testing/scenarios/rpc/memory-rpc.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

const thermostat = defineService('thermostat', {
  version: '1.2.0',
  methods: {
    read: call<{ id: string }, { celsius: number; at: string }>({ idempotent: true }),
    write: call({ input: z.object({ id: z.string(), celsius: z.number().max(30) }), output: z.string() }),
    watch: stream<{ id: string }, number>(),
  },
});

describe('the RPC of a node', () => {
  let simulator: Simulator;
  let cluster: MemoryRpc;

  beforeEach(() => {
    simulator = new Simulator({ seed: 11 });
    cluster = new MemoryRpc(simulator, simulator.random);
  });

  afterEach(async () => {
    assert.equal(cluster.hub.violations, 0);
    await cluster.stop();
  });

  it('infers the types of both sides', async () => {
    const { rpc } = await cluster.add('a');
    serve(rpc, 'a');
    const client = rpc.client(thermostat);
    const reading: Promise<{ celsius: number; at: string }> = client.read({ id: 'x' });
    const watching: RpcStream<number> = client.watch({ id: 'x' });
    // Each of these must stay an error of the compiler.
    // @ts-expect-error the id is missing
    const missing = (): unknown => client.read({});
    // @ts-expect-error the schema says a number
    const mistyped = (): unknown => client.write({ id: 'x', celsius: 'warm' });
    // @ts-expect-error there is no such method
    const unknown = (): unknown => client.heat();
    // @ts-expect-error a handler is missing
    const partial = (): unknown => rpc.register(thermostat, { read: () => ({ celsius: 1, at: '' }) });
    assert.equal([missing, mistyped, unknown, partial].length, 4);
    assert.deepEqual(await simulator.settle(reading, 1000), { celsius: 20, at: 'a' });
    assert.ok(watching);
  });

  it('survives a rolling restart under load without a failed call @slow', async () => {
    const names = ['a', 'b', 'c'];
    for (const name of names) serve((await cluster.add(name)).rpc, name);
    const { rpc } = await cluster.add('caller');
    await simulator.runAsync(200);
    const client = rpc.client(thermostat, { select: 'random' });
    const seen = new Set<string>();
    let [settled, failed] = [0, 0];
    const load = { stopping: false };
    const callOn = async (): Promise<void> => {
      while (!load.stopping) {
        try {
          seen.add(await client.write({ id: 'x', celsius: 21 }));
        } catch {
          failed += 1;
        }
        settled += 1;
        await new Promise<void>((resolve) => void simulator.setTimer(simulator.now(), resolve));
      }
    };
    const callers = Promise.all(Array.from({ length: 16 }, callOn));
    for (const name of names) {
      await simulator.settle(cluster.leave(name, 3000), 10_000);
      await simulator.runAsync(300);
      serve((await cluster.add(name)).rpc, `${name} again`);
      await simulator.runAsync(300);
    }
    load.stopping = true;
    await simulator.settle(callers, 10_000);
    assert.equal(failed, 0, `${failed} of ${settled} calls failed`);
    assert.ok(settled > 500);
    for (const name of names) assert.ok(seen.has(name) && seen.has(`${name} again`), [...seen].join());
  });

  it('limits memory when a handler offers a gigabyte and the caller never reads it', async () => {
    const big = defineService('big', { version: '1.0.0', methods: { all: stream<void, string>() } });
    const { rpc } = await cluster.add('a');
    const { rpc: consumer } = await cluster.add('b');
    let produced = 0;
    rpc.register(big, {
      async *all() {
        for (; produced < 1024; produced += 1) yield 'x'.repeat(1_048_576);
      },
    });
    await simulator.runAsync(100);
    const items = consumer.client(big).all(undefined, { credit: 4 })[Symbol.asyncIterator]();
    assert.equal((await simulator.settle(items.next(), 1000)).done, false);
    await simulator.runAsync(60_000);
    assert.ok(produced <= 8, `${produced} MiB were produced for a credit of 4`);
    await items.return?.();
    await simulator.runAsync(100);
    assert.deepEqual([rpc.inFlight, consumer.inFlight], [idle, idle]);
  });

  it('propagates deadline and depth across hops, and ends a loop', async () => {
    const loop = defineService('loop', { version: '1.0.0', methods: { next: call<void, number>() } });
    const left: number[] = [];
    for (const name of ['a', 'b']) {
      const { rpc } = await cluster.add(name, { depthMax: 10 });
      const client = rpc.client(loop, { timeoutMs: 60_000 });
      const other = name === 'a' ? 'b' : 'a';
      rpc.register(loop, {
        next: (_input, context) => {
          assert.equal(rpc.current()?.depth, context.depth);
          left.push(context.remainingMs());
          return client.next(undefined, { node: other });
        },
      });
    }
    await simulator.runAsync(100);
    const client = cluster.get('a').rpc.client(loop, { timeoutMs: 500 });
    const error = await simulator.settle(rejected(client.next(undefined, { node: 'b' })), 1000);
    assert.equal(error.code, 'call-depth');
    assert.equal(left.length, 10);
    assert.ok(
      left.every((ms) => ms > 0 && ms <= 500),
      left.join(),
    );
  });

  it('does not propagate headers to the calls of a handler, unless the handler passes them', async () => {
    const chain = defineService('chain', {
      version: '1.0.0',
      methods: { outer: call<void, unknown>(), inner: call<void, unknown>() },
    });
    const { rpc } = await cluster.add('a');
    const client = rpc.client(chain);
    rpc.register(chain, {
      outer: (_input, { headers }) => Promise.all([client.inner(), client.inner(undefined, { headers })]),
      inner: (_input, { headers }) => headers['user'],
    });
    const answer = client.outer(undefined, { headers: { user: 'ada' } });
    assert.deepEqual(await simulator.settle(answer, 1000), [undefined, 'ada']);
  });

  it('times out a call after 10 seconds but not a stream, and sends the next call to the idle instance', async () => {
    const slow = defineService('slow', { version: '1.0.0', methods: { ask: call<void, string>(), list: stream() } });
    for (const name of ['busy', 'idle']) {
      const never = new Promise<string>(() => undefined);
      (await cluster.add(name)).rpc.register(slow, { ask: () => (name === 'busy' ? never : name), list: () => NEVER });
    }
    const client = (await cluster.add('caller')).rpc.client(slow);
    await simulator.runAsync(100);
    const startMs = simulator.now();
    const hanging = rejected(client.ask(undefined, { node: 'busy' }));
    for (let index = 0; index < 10; index += 1) assert.equal(await simulator.settle(client.ask(), 1000), 'idle');
    const listing = client.list().toObservable().subscribe();
    assert.equal((await simulator.settle(hanging, 20_000)).code, 'deadline-exceeded');
    assert.equal(Math.round((simulator.now() - startMs) / 100), 100);
    await simulator.runAsync(60_000);
    assert.equal(listing.closed, false);
    listing.unsubscribe();
  });

  it('serves two major versions under their own ids, and passes local values without copying', async () => {
    const { rpc } = await cluster.add('a');
    const value = {};
    const contracts = ['1', '2'].map((major) => {
      const contract = defineService('twice', { version: `${major}.0.0`, methods: { ask: call<object, unknown>() } });
      rpc.register(contract, { ask: (input) => [major, input === value] }, { id: major });
      return contract;
    });
    const answers = await simulator.settle(Promise.all(contracts.map((one) => rpc.client(one).ask(value))), 1000);
    assert.deepEqual(answers, [
      ['1', true],
      ['2', true],
    ]);
  });

  it('sends all items that an Observable emits synchronously, as for an array', async () => {
    const rows = defineService('rows', { version: '1.0.0', methods: { all: stream<void, number>() } });
    (await cluster.add('a')).rpc.register(rows, { all: () => range(1, 10_000) });
    const { rpc } = await cluster.add('b');
    await simulator.runAsync(100);
    const items: number[] = [];
    await simulator.settle(
      rpc
        .client(rows)
        .all()
        .drain(100, (item) => void items.push(item)),
      5000,
    );
    assert.equal(items.length, 10_000);
  });

  it('ends a stream with overflow if its caller is too slow for an Observable', async () => {
    const fast = defineService('fast', { version: '1.0.0', methods: { all: stream<void, number>() } });
    const later = from(Promise.resolve()).pipe(mergeMap(() => range(1, 10_000)));
    (await cluster.add('a')).rpc.register(fast, { all: () => later });
    const { rpc } = await cluster.add('b');
    await simulator.runAsync(100);
    const reading = rpc
      .client(fast)
      .all()
      .drain(1, () => undefined);
    assert.equal((await simulator.settle(rejected(reading), 1000)).code, 'overflow');
  });

  it('tries another node when one refuses, whatever the method', async () => {
    for (const name of ['a', 'b']) serve((await cluster.add(name)).rpc, name);
    const { rpc } = await cluster.add('caller');
    await simulator.runAsync(100);
    cluster.get('a').rpc.refuse();
    const client = rpc.client(thermostat, { select: 'round-robin' });
    for (let index = 0; index < 10; index += 1) {
      const answer = await simulator.settle(client.write({ id: 'x', celsius: 20 }), 1000);
      assert.equal(answer, 'b');
    }
  });

  it('routes by key, node and tag', async () => {
    for (const name of ['a', 'b', 'c']) {
      serve((await cluster.add(name)).rpc, name, { zone: name === 'c' ? 'south' : 'north' });
    }
    await simulator.runAsync(100);
    const client = cluster.get('a').rpc.client(thermostat);
    const ask = async (options: object): Promise<string> =>
      (await simulator.settle(client.read({ id: 'x' }, options), 1000)).at;
    assert.equal(await ask({}), 'a', 'local first');
    assert.equal(await ask({ node: 'b' }), 'b');
    assert.equal(await ask({ tags: { zone: 'south' } }), 'c');
    const byKey = new Map<string, string>();
    for (let key = 0; key < 30; key += 1) byKey.set(`k${key}`, await ask({ select: 'rendezvous', key: `k${key}` }));
    assert.equal(new Set(byKey.values()).size, 3);
    await cluster.crash('b');
    await simulator.runAsync(100);
    for (const [key, node] of byKey) {
      if (node !== 'b') assert.equal(await ask({ select: 'rendezvous', key }), node);
    }
    assert.equal(await ask({ select: (all: readonly { node: string }[]) => all.find((one) => one.node === 'c') }), 'c');
  });

  it('avoids a node that the membership suspects', async () => {
    for (const name of ['a', 'b']) serve((await cluster.add(name)).rpc, name);
    const { rpc, node } = await cluster.add('caller');
    await simulator.runAsync(100);
    const isSuspect = node.membership.findMember('a');
    assert.ok(isSuspect);
    node.membership.update('suspect', { ...isSuspect, status: 'suspect' });
    const client = rpc.client(thermostat, { select: 'round-robin' });
    for (let index = 0; index < 6; index += 1) {
      assert.equal((await simulator.settle(client.read({ id: 'x' }), 1000)).at, 'b');
    }
  });

  it('runs client and server interceptors in order', async () => {
    const log: string[] = [];
    const { rpc } = await cluster.add('a', {
      clientInterceptors: [(out, next) => [log.push(`client ${out.method}`), next(out)][1]],
      serverInterceptors: [
        (input, context, next) => [log.push(`outer ${context.caller}`), next(input)][1],
        (input, _context, next) => [log.push('inner'), next(input)][1],
      ],
    });
    serve(rpc, 'a');
    await simulator.settle(rpc.client(thermostat).read({ id: 'x' }), 1000);
    assert.deepEqual(log, ['client read', 'outer a', 'inner']);
  });

  it('reports all instances and each change', async () => {
    const { rpc } = await cluster.add('a');
    serve(rpc, 'a');
    const told: string[] = [];
    const subscription = rpc
      .instances$(thermostat)
      .subscribe(({ kind, instance }) => told.push(`${kind} ${instance.node}`));
    serve((await cluster.add('b')).rpc, 'b');
    await simulator.runAsync(100);
    await cluster.crash('b');
    await simulator.runAsync(100);
    subscription.unsubscribe();
    assert.deepEqual(told, ['added a', 'added b', 'removed b']);
  });

  it('keeps the services of a restarted node when the end of its previous epoch is reported late', async () => {
    const { rpc, node } = await cluster.add('a');
    const { node: earlier, rpc: old } = await cluster.add('b');
    serve(old, 'b life 1');
    await simulator.runAsync(200);
    const member = must(node.membership.findMember('b'), 'b as a member');
    const client = rpc.client(thermostat);
    const ask = async (): Promise<string> => (await simulator.settle(client.read({ id: 'x' }), 1000)).at;
    assert.equal(await ask(), 'b life 1');
    await cluster.crash('b');
    const { node: later, rpc: fresh } = await cluster.add('b');
    serve(fresh, 'b life 2');
    await simulator.runAsync(200);
    assert.ok(later.id.epoch > earlier.id.epoch);
    const told: string[] = [];
    const watching = rpc.instances$(thermostat).subscribe(({ kind }) => told.push(kind));
    for (const late of ['left', 'failed', 'left'] as const) {
      node.membership.notifyOnly({ kind: late, member: { ...member, status: late } });
      await simulator.runAsync(200);
      assert.deepEqual(
        rpc.instances(thermostat).map((one) => `${one.node}@${one.epoch}`),
        [`b@${later.id.epoch}`],
      );
      assert.equal(await ask(), 'b life 2');
    }
    watching.unsubscribe();
    assert.deepEqual(told, ['added']);
  });

  it('serves an external RSocket client with composite metadata and JSON', async () => {
    const { rpc } = await cluster.add('a');
    serve(rpc, 'a');
    const client = cluster.hub.add('curl', 'stock');
    await simulator.runAsync(100);
    const link = client.links.findLink('a');
    assert.ok(link);
    const route = textToBytes('thermostat/read');
    const metadata = Uint8Array.from([0xfe, 0, 0, route.length + 1, route.length, ...route]);
    const answers: string[] = [];
    link.open(
      { kind: 'rpc', interaction: 'response', metadata, data: textToBytes('{"id":"x"}'), credit: 1 },
      {
        onNext: (payload) => answers.push(bytesToText(payload.data())),
        onComplete: () => undefined,
        onFail: () => answers.push('failed'),
        onCredit: () => undefined,
        onCancel: () => undefined,
      },
    );
    await simulator.runAsync(100);
    assert.deepEqual(answers, ['{"celsius":20,"at":"a"}']);
  });

  it('exposes the current call before the node has a client, and across an await once it has one', async () => {
    const { rpc } = await cluster.add('a');
    const caller = await cluster.add('b');
    const seen: (string | undefined)[] = [];
    const echo = defineService('echo', {
      version: '1.0.0',
      methods: { now: call<null, null>(), late: call<null, null>() },
    });
    rpc.register(echo, {
      now: () => {
        seen.push(rpc.current()?.method);
        return null;
      },
      late: async () => {
        await Promise.resolve();
        seen.push(rpc.current()?.method);
        return null;
      },
    });
    await simulator.runAsync(100);
    const client = caller.rpc.client(echo);
    await simulator.settle(client.now(null), 1000);
    await simulator.settle(client.late(null), 1000);
    assert.deepEqual([...seen, rpc.current()], ['now', 'late', undefined]);
  });

  it('logs the error of a one-way handler, which has no caller to notify', async () => {
    const lines: unknown[] = [];
    const logger = { ...silentLogger, error: (text: string, fields?: LogFields) => lines.push([text, fields]) };
    cluster = new MemoryRpc(simulator, simulator.random, { logger });
    const { rpc } = await cluster.add('a');
    const notes = defineService('notes', { version: '1.0.0', methods: { add: oneWay<string>() } });
    const error = new Error('the disk is full');
    rpc.register(notes, {
      add: () => {
        throw error;
      },
    });
    await simulator.settle(rpc.client(notes).add('x'), 1000);
    await simulator.runAsync(10);
    const text = 'the handler of a one-way method has thrown; its caller does not learn it';
    assert.deepEqual(lines, [[text, { service: 'notes', method: 'add', error, handlerStack: error.stack }]]);
  });

  it('warns once of values that only local calls can carry', async () => {
    const lines: unknown[] = [];
    const logger = { ...silentLogger, warn: (_text: string, fields?: LogFields) => lines.push(fields) };
    cluster = new MemoryRpc(simulator, simulator.random, { logger, codec: createMsgpackCodec() });
    const { rpc } = await cluster.add('a');
    const boilers = defineService('boilers', { version: '1.0.0', methods: { find: call<RegExp, unknown>() } });
    class Boiler {
      celsius = 20;
    }
    rpc.register(boilers, { find: () => new Boiler() });
    for (let count = 0; count < 3; count += 1) {
      const found = await simulator.settle(rpc.client(boilers, { timeoutMs: 500 }).find(/b1/), 1000);
      assert.ok(found instanceof Boiler);
    }
    const why =
      'the value: an instance of RegExp is not data; convert it to a plain value, or pass its class to registerClass';
    assert.deepEqual(lines, [
      { method: 'boilers.find', part: 'input', why },
      { method: 'boilers.find', part: 'answer', at: 'the value' },
    ]);
  });

  it('adds the tags of the node to those of its instances', async () => {
    const { rpc } = await cluster.add('a', {}, { zone: 'north', disk: 'ssd' });
    serve(rpc, 'a');
    const plain = defineService('plain', { version: '1.0.0', methods: {} });
    rpc.register(plain, {}, { tags: { disk: 'none' } });
    await simulator.runAsync(100);
    const { rpc: caller } = await cluster.add('b');
    await simulator.runAsync(100);
    assert.deepEqual(caller.instances(plain)[0]?.tags, { zone: 'north', disk: 'none' });
    const reading = caller.client(thermostat).read({ id: 'x' }, { tags: { zone: 'north' } });
    assert.equal((await simulator.settle(reading, 1000)).at, 'a');
  });

  it('responds immediately for a synchronous handler, and awaits a thenable, a promise and an Observable', async () => {
    const { rpc } = await cluster.add('a');
    const caller = await cluster.add('b');
    const many = defineService('many', {
      version: '1.0.0',
      methods: { plain: call<null, number>(), promised: call<null, number>(), observed: call<null, number>() },
    });
    rpc.register(many, { plain: () => 1, promised: () => Promise.resolve(2), observed: () => of(0, 3) });
    await simulator.runAsync(100);
    const client = caller.rpc.client(many);
    const answers = Promise.all([client.plain(null), client.promised(null), client.observed(null)]);
    assert.deepEqual(await simulator.settle(answers, 1000), [1, 2, 3]);
    assert.deepEqual(rpc.inFlight, idle);
  });

  it('runs a local handler asynchronously, like a remote one', async () => {
    const { rpc } = await cluster.add('a');
    const order: string[] = [];
    const here = defineService('here', { version: '1.0.0', methods: { run: call<null, null>() } });
    rpc.register(here, { run: () => (order.push('handler'), null) });
    const answer = rpc.client(here).run(null);
    order.push('called');
    await simulator.settle(answer, 1000);
    assert.deepEqual(order, ['called', 'handler']);
  });

  it('lists the paths that zod refused', async () => {
    const { rpc } = await cluster.add('a');
    serve(rpc, 'a');
    const error = await simulator.settle(rejected(rpc.client(thermostat).write({ id: 'x', celsius: 99 })), 1000);
    assert.equal(error.code, 'invalid-value');
    assert.match(error.message, /celsius: /);
  });
});

const idle = { made: 0, served: 0 };

function serve(rpc: NodeRpc, at: string, tags: Record<string, string> = {}): void {
  rpc.register(
    thermostat,
    {
      read: () => ({ celsius: 20, at }),
      write: () => at,
      watch: () => [1, 2, 3],
    },
    { tags },
  );
}

async function rejected(promise: Promise<unknown>): Promise<ClusterError> {
  try {
    await promise;
  } catch (error) {
    if (error instanceof ClusterError) return error;
    throw error;
  }
  throw new Error('it resolved');
}
