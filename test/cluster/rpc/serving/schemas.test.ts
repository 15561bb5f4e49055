import assert from 'node:assert/strict';
import { type } from 'arktype';
import { lastValueFrom, of } from 'rxjs';
import * as v from 'valibot';
import * as z from 'zod';
import { call, channel, defineService, stream } from '../../../../src/cluster/rpc/contract.ts';
import type { SchemaIssue } from '../../../../src/cluster/rpc/serving/schema-check.ts';
import { ClusterError, mayHaveRun } from '../../../../src/base/errors.ts';
import { MemoryRpc } from '../../../testing/scenarios/rpc/memory-rpc.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

const zodOrder = z.object({ id: z.string(), readings: z.array(z.object({ celsius: z.number().max(30) })) });
const valibotOrder = v.object({
  id: v.string(),
  readings: v.array(v.object({ celsius: v.pipe(v.number(), v.maxValue(30)) })),
});
const arktypeOrder = type({ id: 'string', readings: type({ celsius: 'number <= 30' }).array() });

/** The type that all three libraries infer. */
type Order = z.infer<typeof zodOrder>;

const libraries = {
  zod: defineService('zod.store', {
    version: '1.0.0',
    methods: {
      put: call({ input: zodOrder, output: z.number() }),
      wrong: call({ input: zodOrder, output: z.object({ sum: z.number() }) }),
      each: stream({ input: zodOrder, output: z.number().max(30) }),
    },
  }),
  valibot: defineService('valibot.store', {
    version: '1.0.0',
    methods: {
      put: call({ input: valibotOrder, output: v.number() }),
      wrong: call({ input: valibotOrder, output: v.object({ sum: v.number() }) }),
      each: stream({ input: valibotOrder, output: v.pipe(v.number(), v.maxValue(30)) }),
    },
  }),
  arktype: defineService('arktype.store', {
    version: '1.0.0',
    methods: {
      put: call({ input: arktypeOrder, output: type('number') }),
      wrong: call({ input: arktypeOrder, output: type({ sum: 'number' }) }),
      each: stream({ input: arktypeOrder, output: type('number <= 30') }),
    },
  }),
};

const good: Order = { id: 'x', readings: [{ celsius: 20 }, { celsius: 22 }] };
const hot: Order = { id: 'x', readings: [{ celsius: 20 }, { celsius: 99 }] };

describe('schemas', () => {
  for (const [name, contract] of Object.entries(libraries)) {
    it(`of ${name} validate input and output on the server, and list the invalid paths`, async () => {
      const simulator = new Simulator({ seed: 5 });
      const cluster = new MemoryRpc(simulator, simulator.random);
      const { rpc: server } = await cluster.add('server');
      const { rpc: caller } = await cluster.add('caller');
      let runs = 0;
      server.register(contract, {
        put: ({ readings }: Order) => {
          runs += 1;
          return readings.reduce((sum, { celsius }) => sum + celsius, 0);
        },
        // A cast can pass what the compiler would refuse.
        wrong: () => JSON.parse('{"sum":"much"}') as { sum: number },
        each: ({ readings }: Order) => readings.map(({ celsius }) => celsius * 1.2),
      });
      await simulator.runAsync(100);
      const client = caller.client(contract);
      const settle = <T>(promise: Promise<T>): Promise<T> => simulator.settle(promise, 1000);
      const faultOf = async (promise: Promise<unknown>): Promise<{ error: ClusterError; paths: string[] }> => {
        const error = await settle(promise.catch((reason: unknown) => reason));
        assert.ok(error instanceof ClusterError && error.code === 'invalid-value', String(error));
        const faults = error.details as readonly SchemaIssue[];
        return { error, paths: faults.map(({ path }) => path) };
      };
      assert.equal(await settle(client.put(good)), 42);

      const input = await faultOf(client.put(hot));
      assert.deepEqual(input.paths, ['readings.1.celsius']);
      assert.match(input.error.message, /input does not fit its schema: readings\.1\.celsius: /);
      assert.deepEqual([runs, mayHaveRun(input.error)], [1, false]);

      const output = await faultOf(client.wrong(good));
      assert.deepEqual([output.paths, mayHaveRun(output.error)], [['sum'], true]);

      const items: number[] = [];
      const taking = async (): Promise<void> => {
        const each = client.each({ id: 'x', readings: [{ celsius: 20 }, { celsius: 30 }] });
        for await (const item of each) items.push(item);
      };
      assert.match((await faultOf(taking())).error.message, /output does not fit/);
      assert.deepEqual(items, [24], 'the items before the one that does not fit have come');
      await cluster.stop();
    });
  }

  it('may be asynchronous where a call can wait, and are refused elsewhere', async () => {
    const late = z.string().refine((text) => Promise.resolve(text !== 'no'));
    const lazy = defineService('lazy', {
      version: '1.0.0',
      methods: { say: call({ input: late, output: late }), list: stream<string, string>({ output: late }) },
    });
    const simulator = new Simulator({ seed: 6 });
    const cluster = new MemoryRpc(simulator, simulator.random);
    const { rpc } = await cluster.add('a');
    rpc.register(lazy, { say: (text) => text, list: (text) => [text] });
    const client = rpc.client(lazy);
    assert.equal(await simulator.settle(client.say('yes'), 1000), 'yes');
    const refused = client.say('no').catch((error: unknown) => error);
    const error = await simulator.settle(refused, 1000);
    assert.ok(error instanceof ClusterError && error.code === 'invalid-value');
    const first = client.list('item')[Symbol.asyncIterator]().next();
    assert.equal((await simulator.settle(first, 1000)).value, 'item');
    await cluster.stop();
  });

  it('fail only their call if they throw, also where the call cannot wait for them', async () => {
    // Zod returns a rejected promise if a transform throws.
    const json = z.string().transform((text): unknown => JSON.parse(text));
    const late = z.string().refine(() => Promise.resolve(true));
    const parser = defineService('parser', {
      version: '1.0.0',
      methods: {
        get: call<void, unknown>({ output: json }),
        push: stream({ input: z.void(), output: json }),
        pushLate: stream<void, string>({ output: late }),
        upload: channel({ input: json, output: z.unknown() }),
      },
    });
    const simulator = new Simulator({ seed: 6 });
    const cluster = new MemoryRpc(simulator, simulator.random);
    const { rpc } = await cluster.add('a');
    rpc.register(parser, { get: () => '{', push: () => of('{'), pushLate: () => of(''), upload: (items) => items });
    const client = rpc.client(parser);
    const streams = [client.push(), client.pushLate(), client.upload(['1', '{'])];
    const calls = [client.get(), ...streams.map((items) => lastValueFrom(items.toObservable()))];
    const [unary, pushed, pushedLate, uploaded] = await simulator.settle(
      Promise.all(calls.map((one) => one.catch((error: ClusterError) => error.message))),
      1000,
    );
    assert.match(String(unary), /^\[remote\] .*JSON/);
    assert.equal(pushed, unary);
    assert.match(String(pushedLate), /^\[invalid-value\] output: .*asynchronous/);
    assert.match(String(uploaded), /^\[invalid-value\] input: the schema has thrown/);
    await cluster.stop();
  });

  it('make the loop over an upload throw at an invalid item, also before the handler has returned', async () => {
    const sums = defineService('sums', {
      version: '1.0.0',
      methods: { add: channel<unknown, string>({ input: z.number() }) },
    });
    const simulator = new Simulator({ seed: 6 });
    const cluster = new MemoryRpc(simulator, simulator.random);
    const [server, other] = [(await cluster.add('server')).rpc, (await cluster.add('other')).rpc];
    const stored: unknown[] = [];
    server.register(sums, {
      async add(numbers) {
        const all = [];
        for await (const number of numbers) all.push(number);
        stored.push(all);
        return ['stored'];
      },
    });
    await simulator.runAsync(100);
    for (const rpc of [server, other]) {
      const upload = lastValueFrom(rpc.client(sums).add([1, 2, 'three']).toObservable());
      await simulator.settle(assert.rejects(upload, { code: 'invalid-value' }), 1000);
    }
    await simulator.runAsync(100);
    assert.deepEqual(stored, []);
    await cluster.stop();
  });

  it('accept and reject the same class instances as input and as output, locally and remotely', async () => {
    class Decimal {
      toJSON(): string {
        return '3.50';
      }
    }
    const row = z.object({ price: z.string(), count: z.number() });
    const shop = defineService('shop', {
      version: '1.0.0',
      methods: {
        put: call<unknown, unknown>({ input: row }),
        putLater: call<unknown, unknown>({ input: row.refine(() => Promise.resolve(true)) }),
        get: call<unknown, unknown>({ output: row }),
        list: stream<unknown>({ output: row }),
        keep: call<unknown, unknown>({ input: z.instanceof(Decimal) }),
      },
    });
    const simulator = new Simulator({ seed: 8 });
    const cluster = new MemoryRpc(simulator, simulator.random);
    const [server, other] = [(await cluster.add('server')).rpc, (await cluster.add('other')).rpc];
    const price = new Decimal();
    const echo = (value: unknown): unknown => value;
    const toRow = (count: unknown): unknown => ({ price, count });
    server.register(shop, { put: echo, putLater: echo, keep: echo, get: toRow, list: (count) => of(toRow(count)) });
    await simulator.runAsync(100);
    const toPaths = (error: ClusterError): string[] => (error.details as SchemaIssue[]).map(({ path }) => path);
    for (const client of [server.client(shop), other.client(shop)]) {
      for (const [count, expected] of [
        [2, { price: '3.50', count: 2 }],
        ['two', ['count']],
      ]) {
        const item = lastValueFrom(client.list(count).toObservable());
        const calls = [client.put(toRow(count)), client.putLater(toRow(count)), client.get(count), item];
        const outcomes = await simulator.settle(Promise.all(calls.map((one) => one.catch(toPaths))), 1000);
        assert.deepEqual(outcomes, [expected, expected, expected, expected]);
      }
    }
    assert.equal(await server.client(shop).keep(price), price, 'a local schema may still expect the instance');
    await cluster.stop();
  });

  it('accept a value when their issues are null', async () => {
    const validate = (): { value: string } => JSON.parse('{"value":"checked","issues":null}') as { value: string };
    const input = { '~standard': { version: 1, vendor: 'test', validate } } as const;
    const echo = defineService('echo', { version: '1.0.0', methods: { say: call<string, string>({ input }) } });
    const simulator = new Simulator({ seed: 7 });
    const cluster = new MemoryRpc(simulator, simulator.random);
    const { rpc } = await cluster.add('a');
    rpc.register(echo, { say: (text) => text });
    assert.equal(await simulator.settle(rpc.client(echo).say('given'), 1000), 'checked');
    await cluster.stop();
  });

  it('are part of the hash, so that contracts with different schemas differ', () => {
    const make = (input: typeof zodOrder | undefined): number =>
      defineService('s', { version: '1.0.0', methods: { put: call(input === undefined ? {} : { input }) } }).description
        .hash;
    assert.notEqual(make(zodOrder), make(undefined));
    assert.equal(make(zodOrder), make(zodOrder));
  });
});
