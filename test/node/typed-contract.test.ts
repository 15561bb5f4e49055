/** The compiler runs a part of these tests: `npm run types` fails when a line that is marked as an error compiles. */
import assert from 'node:assert/strict';
import { firstValueFrom, from, take, toArray } from 'rxjs';
import { z } from 'zod';
import type { BrowserClient } from '../../src/clients/browser/index.ts';
import {
  call,
  channel,
  ClusterError,
  type ClusterNode,
  defineError,
  defineEvent,
  defineObject,
  defineService,
  type EventStream,
  JsonLogger,
  type KeyedObject,
  type MethodDefinition,
  type MethodOptions,
  type NoMethods,
  type ObjectDefinition,
  oneWay,
  type ServiceClient,
  type ServiceHandlers,
  stream,
} from '../../src/index.ts';
import type { ObjectSchedule } from '../../src/features/objects/api.ts';
import type { StreamGap } from '../../src/state/streams/api.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

const input = z.object({ id: z.string().transform(Number), limit: z.number().default(10) });
const output = z.object({ total: z.number().transform(String), isPaid: z.boolean().default(false) });
const soldOut = defineError('sold-out', { schema: z.object({ left: z.number().default(0) }) });
const unknownItem = defineError<{ item: string }>('unknown-item', { status: 404, description: 'no such item' });
const closed = defineError('closed', { status: 403 });

const shop = defineService('shop', {
  version: '1.0.0',
  methods: {
    one: call({ input, output }),
    many: stream({ input, output }),
    both: channel({ input, output }),
    note: oneWay({ input }),
  },
});
const sale = defineService('sale', {
  version: '1.0.0',
  methods: {
    buy: call<string, number>({ idempotent: true, errors: [soldOut, unknownItem, closed] }),
    list: stream<string, number>({ errors: [soldOut] }),
  },
});
const paid = defineEvent('/{site}/order/{id}/paid', z.object({ cents: z.string().transform(Number) }));

const cart = defineObject('cart', {
  state: { ids: [] as number[] },
  slots: 16,
  schemas: { add: { input, output }, at: { input: z.number().default(0) } },
  methods: {
    add({ state }, { id, limit }) {
      if (id < 0) throw soldOut.create({ left: 1 });
      state.ids.push(id);
      return { total: id * limit };
    },
    plan(object) {
      object.setReminder(this.add, { after: '1s', input: { id: 8, limit: 1 } });
      object.setTimer(this.add, { after: '2s', input: { id: 9, limit: 1 } });
      object.setReminder(this.clear, { after: '5s' });
    },
    clear: (object) => object.delete(),
    async repeat(object, count: number) {
      object.setReminder(this.repeat, { after: '1s', input: count + 1 });
      await object.save();
      return count;
    },
    mistakes(object) {
      // @ts-expect-error -- the input is that of the method
      object.setReminder(this.add, { after: '1s', input: { id: '8', limit: 1 } });
      // @ts-expect-error -- the input is needed
      object.setTimer(this.add, { after: '1s' });
      // @ts-expect-error -- the method takes no input
      object.setReminder(this.clear, { after: '1s', input: 1 });
      // @ts-expect-error -- there is no such method
      object.setReminder(this.clean, { after: '1s' });
    },
  },
  reads: { at: ({ state }, index) => state.ids[index], all: ({ state }) => state.ids },
});

async function collect<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  return firstValueFrom(from(items).pipe(toArray()));
}

for (const [place, callerName] of [
  ['on one node', 'a'],
  ['across two nodes', 'b'],
] as const) {
  describe(`a typed contract ${place}`, () => {
    let sim: SimCluster;
    let server: ClusterNode;
    let caller: ClusterNode;
    let lines: string[];

    beforeEach(async () => {
      lines = [];
      sim = new SimCluster(1, ['a', 'b']);
      await sim.startAll({
        data: 'data',
        logger: new JsonLogger({ level: 'warn', write: (line) => void lines.push(line) }),
      });
      [server, caller] = [sim.node('a'), sim.node(callerName)];
      lines.length = 0;
    });

    const caught = (work: Promise<unknown>): Promise<unknown> => sim.settle(work.catch((error: unknown) => error));

    async function fillStream(): Promise<EventStream> {
      await sim.settle(server.streams.define('orders'));
      const orders = await sim.settle(caller.streams.open('orders'));
      await sim.settle(orders.append({ cents: 1 }, { topic: '/north/order/bad/paid' }));
      await sim.settle(orders.append('another kind'));
      await sim.settle(paid.append(orders, { site: 'south', id: 'c' }, { cents: '1' }));
      const receipt = await sim.settle(paid.append(orders, { site: 'north', id: 'a/b' }, { cents: '7' }, { id: 'x' }));
      assert.equal(receipt.sequence, 4);
      return orders;
    }

    it('gives both handler and caller the output of the schema, for each kind of method', async () => {
      const notes: number[] = [];
      server.rpc.register(shop, {
        one: ({ id, limit }) => ({ total: id * limit }),
        many: ({ id, limit }) => [{ total: id * limit }],
        async *both(items) {
          for await (const { id, limit } of items) yield { total: id * limit };
        },
        note: ({ id, limit }) => notes.push(id * limit),
      });
      await sim.settle(caller.rpc.whenAvailable(shop));
      const client = caller.rpc.client(shop);
      const [all] = await sim.settle(caller.rpc.callAll(shop, 'one', { id: '7' }));
      const results: ({ total: string; isPaid: boolean } | undefined)[] = [
        await sim.settle(client.one({ id: '7' })),
        ...(await sim.settle(collect(client.many({ id: '7' })))),
        ...(await sim.settle(collect(client.both([{ id: '7' }])))),
        all?.kind === 'value' ? all.value : undefined,
      ];
      assert.deepEqual(
        results,
        Array.from({ length: 4 }, () => ({ total: '70', isPaid: false })),
      );
      await sim.settle(client.note({ id: '7' }));
      await sim.until(() => notes[0] === 70);
    });

    it('delivers a declared error with its data, without a retry, an open breaker or a log line', async () => {
      let runs = 0;
      server.rpc.register(sale, {
        buy: (item) => {
          runs += 1;
          throw item === 'tea' ? soldOut.create({}) : item === '' ? closed.create() : unknownItem.create({ item });
        },
        *list() {
          yield 1;
          throw soldOut.create({ left: 2 }, 'only two');
        },
      });
      await sim.settle(caller.rpc.whenAvailable(sale));
      const client = caller.rpc.client(sale);
      for (let count = 0; count < 30; count += 1) assert.ok(soldOut.is(await caught(client.buy('tea'))));
      assert.equal(runs, 30);
      const error = await caught(client.buy('jam'));
      assert.ok(unknownItem.is(error) && error instanceof ClusterError);
      assert.deepEqual(
        [error.code, error.message, error.ran, error.details.data.item satisfies string],
        ['not-found', '[not-found] unknown-item: no such item (at a)', true, 'jam'],
      );
      const refusal = await caught(client.buy(''));
      assert.deepEqual([closed.is(refusal), soldOut.is(refusal)], [true, false]);
      const late = await caught(collect(client.list('')));
      assert.ok(soldOut.is(late));
      assert.equal(late.details.data.left satisfies number, 2);
      assert.deepEqual(lines, []);
    });

    it('validates the calls of an object, and delivers its declared errors', async () => {
      await sim.settle(server.objects.define(cart));
      const mine = caller.objects.get(cart, 'x');
      const added: { total: string; isPaid: boolean } = await sim.settle(mine.add({ id: '7' }));
      assert.deepEqual([added, await sim.settle(mine.at())], [{ total: '70', isPaid: false }, 7]);
      // @ts-expect-error -- a caller gives what the schema takes
      await assert.rejects(sim.settle(mine.add({ id: 7, limit: 1 })), { code: 'invalid-value' });
      const error = await caught(mine.add({ id: '-1' }));
      assert.deepEqual(soldOut.is(error) && error.details.data, { left: 1 });
      assert.deepEqual(await sim.settle(mine.all()), [7]);
    });

    it('schedules a method by its function, and does not convert its input again', async () => {
      await sim.settle(server.objects.define(cart));
      const mine = caller.objects.get(cart, 'x');
      await sim.settle(mine.plan());
      await sim.pass(3000);
      assert.deepEqual(await sim.settle(mine.all()), [8, 9]);
      await sim.pass(3000);
      assert.deepEqual(await sim.settle(mine.all()), []);
      await assert.rejects(sim.settle(mine.mistakes()), { code: 'invalid-options' });
    });

    it('observes confirmed events, and continues after an invalid value', async () => {
      const faults: string[] = [];
      server.bus.onFault(({ kind, error }) => faults.push(`${kind} ${error.code}`));
      const events = paid.observe(server.bus, { where: { site: 'north' } });
      const got = firstValueFrom(events.pipe(take(1)));
      await sim.settle(events.ready({ scope: 'cluster' }));
      caller.bus.publish('/north/order/bad/paid', { cents: 1 });
      paid.publish(caller.bus, { site: 'south', id: 'c' }, { cents: '1' });
      const names = { site: 'north', id: 'a/b' };
      const report = await sim.settle(paid.publishConfirmed(caller.bus, names, { cents: '7' }, { level: 'handled' }));
      const { captures, value } = await got;
      assert.deepEqual([captures, value.cents satisfies number, report.missing], [names, 7, []]);
      assert.deepEqual(faults, ['handler invalid-value']);
      // @ts-expect-error -- a publisher gives what the schema takes
      await assert.rejects(paid.publishConfirmed(caller.bus, names, { cents: 7 }), { code: 'invalid-value' });
    });

    it('reads its events from a stream, with a gap for an invalid value', async () => {
      const orders = await fillStream();
      // @ts-expect-error -- as for a publisher
      await assert.rejects(paid.append(orders, { site: 's', id: 'a' }, { cents: 7 }), { code: 'invalid-value' });
      const gaps: { from: number; to: number; reason: StreamGap['reason'] | 'invalid'; message?: string }[] = [];
      const reading = paid.read(orders, { where: { site: 'north' }, untilNow: true, onGap: (gap) => gaps.push(gap) });
      const events = [
        ...(await sim.settle(collect(reading))),
        await sim.settle(firstValueFrom(reading.toObservable())),
      ];
      for (const { captures, value, sequence, id } of events) {
        assert.deepEqual(
          [captures.site, captures.id, value.cents satisfies number, sequence, id],
          ['north', 'a/b', 7, 4, 'x'],
        );
      }
      assert.equal(events.length, 2);
      assert.deepEqual(
        gaps.map((gap) => `${gap.from} ${gap.reason}`),
        ['1 invalid', '1 invalid'],
      );
      assert.match(gaps[0]?.message ?? '', /cents/);
    });

    for (const way of ['handle', 'for await']) {
      it(`consumes its events by ${way}, and dead-letters an invalid value after its attempts`, async () => {
        const consumer = paid.consumer(await fillStream(), 'billing', { retry: { attempts: 2 } });
        const got: [string, number][] = [];
        const loop = async (): Promise<void> => {
          for await (const event of consumer) {
            got.push([event.captures.id, event.value.cents]);
            await event.done();
          }
        };
        if (way === 'handle') consumer.handle(({ captures, value }) => got.push([captures.id, value.cents]));
        else void loop();
        await sim.pass(10_000);
        const { deadLettered, pending } = await sim.settle(consumer.info());
        assert.deepEqual(
          [got, deadLettered, pending],
          [
            [
              ['c', 1],
              ['a/b', 7],
            ],
            1,
            0,
          ],
        );
        assert.match(lines.join('\n'), /cents: /);
      });
    }

    it('supports events without a schema', async () => {
      const seen = defineEvent<{ at: number }>('/seen/{id}', { description: 'somebody was seen' });
      const got: unknown[] = [];
      const subscription = seen.subscribe(server.bus, ({ captures, value }) => got.push(captures['id'], value.at));
      await sim.settle(subscription.ready({ scope: 'cluster' }));
      await sim.settle(seen.publishConfirmed(caller.bus, { id: 'a' }, { at: 1 }, { level: 'handled' }));
      assert.deepEqual(got, ['a', 1]);
    });
  });
}

describe('the definitions of a contract', () => {
  it('refuse error data that would not arrive unchanged', () => {
    const any = defineError<unknown>('any');
    const cycle: unknown[] = [];
    cycle.push(cycle);
    for (const data of [{ at: new Date(0) }, 1n, new Map(), Uint8Array.of(1), Number.NaN, cycle, 'x'.repeat(20_000)]) {
      assert.throws(() => any.create(data), { code: 'invalid-value', message: /data of error any/ });
    }
    assert.ok(any.is(any.create({ list: [1, null, 'a', true], missing: undefined })));
    // @ts-expect-error -- the data has a wrong type
    assert.throws(() => soldOut.create({ left: 'no' }), { code: 'invalid-value' });
    assert.deepEqual([undefined, 'any', { details: { code: 'any' } }].filter(any.is), []);
  });

  it('refuse wrong options', () => {
    const mistakes = [
      () => defineError('two words'),
      // @ts-expect-error -- a status of a failure that callers repeat
      () => defineError('busy', { status: 503 }),
      () => call({ errors: [soldOut, defineError('sold-out')] }),
      // @ts-expect-error -- not made by defineError
      () => call({ errors: ['sold-out'] }),
      () => oneWay({ errors: [soldOut] }),
      // @ts-expect-error -- not a schema
      () => defineEvent('/a', { parse: Number }),
      () => defineObject('a', { state: 0, methods: {}, schemas: { add: { input } } }),
    ];
    for (const mistake of mistakes) assert.throws(mistake, { code: 'invalid-options' });
  });
});

/** Only the compiler reads this function. */
export function checkTypes(node: ClusterNode, browser: BrowserClient, orders: EventStream): unknown {
  const client = node.rpc.client(shop);
  const parsed = { id: 7, limit: 10 };
  const named = defineEvent<number, '/a/{id}'>('/a/{id}');
  const optioned = defineEvent('/a/{id}', { schema: input });
  return [
    // @ts-expect-error -- each kind of method takes what its schema takes
    client.one(parsed),
    // @ts-expect-error -- the same
    client.many(parsed),
    // @ts-expect-error -- the same
    client.both([parsed]),
    // @ts-expect-error -- the same
    client.note(parsed),
    // @ts-expect-error -- the same
    node.rpc.callAll(shop, 'one', parsed),
    // @ts-expect-error -- the same
    browser.service(shop).one(parsed),
    browser.service(shop).one({ id: '7' }) satisfies Promise<{ total: string }>,
    // @ts-expect-error -- a handler returns what its schema takes
    (() => ({ total: '70', isPaid: true })) satisfies ServiceHandlers<typeof shop.methods>['one'],
    // @ts-expect-error -- the same for an object
    defineObject('a', { state: 0, schemas: { add: { output } }, methods: { add: () => ({ total: '70' }) } }),
    // @ts-expect-error -- the method gets a number
    defineObject('a', { state: 0, schemas: { add: { input } }, methods: { add: (_, { id }: { id: string }) => id } }),
    // @ts-expect-error -- the data is needed
    unknownItem.create(),
    // @ts-expect-error -- the value is a number
    named.publish(node.bus, { id: 'a' }, '1'),
    // @ts-expect-error -- a name is missing
    named.append(orders, {}, 1),
    // @ts-expect-error -- the topic has no such name
    optioned.observe(node.bus, { where: { name: 'a' } }),
    optioned.subscribe(node.bus, ({ value }) => value.id satisfies number),
    optioned.publish(browser, { id: 'a' }, { id: '7' }),
    // @ts-expect-error -- the definition gives the topics
    paid.consumer(orders, 'billing', { topics: '/**' }),
    // @ts-expect-error -- the value has no such field
    paid.consumer(orders, 'billing').handle(({ value }) => value.euros),
  ];
}

/** Only the compiler reads this function. Programs of 98126cf8 were written like this. */
export function checkEarlierTypes<Value>(
  node: ClusterNode,
  options: MethodOptions<Value, Value>,
  value: Value,
): unknown {
  const annotated: MethodDefinition<'call', z.output<typeof input>, void> = call({ input });
  const methods = {
    annotated,
    named: call<{ id: number }, string>({ input }),
    added: call({ input: z.object({ a: z.number() }).transform(({ a }) => ({ a, b: a })) }),
    plain: call<Value, Value>(options),
    inferred: call(options),
  };
  const contract = defineService('earlier', { version: '1.0.0', methods });
  const client: ServiceClient<typeof methods> = node.rpc.client(contract);
  type Adding = { add: (object: KeyedObject<number>, count: number) => number };
  const definition: ObjectDefinition<number, Adding, NoMethods> = { state: 0, methods: { add: (_, count) => count } };
  const double: Pick<KeyedObject<number>, 'setReminder'> = {
    setReminder: (name: string, { after }: ObjectSchedule) => [name, after],
  };
  const inferred: Pick<KeyedObject<number>, 'setReminder' | 'setTimer'> = {
    setReminder: (name) => name.toUpperCase(),
    setTimer: (name) => name.toUpperCase(),
  };
  const reasons: Record<StreamGap['reason'], number> = { removed: 1, damaged: 2, 'not-recorded': 3, merged: 4 };
  return [
    double,
    inferred,
    reasons,
    (object: KeyedObject<{ ids: number[] }>) => cart.definition.methods.plan(object),
    defineObject<number, Adding>('a', definition),
    node.objects.get(defineObject('a', definition), 'x').add(1) satisfies Promise<number>,
    defineObject('a', {
      state: 0,
      methods: {
        add: (object, count: number) => (object.state += count),
        twice(object, count: number): number {
          return this.add(object, count * 2);
        },
      },
    }),
    client.added({ a: 1, b: 1 }),
    client.plain(value) satisfies Promise<Value>,
    client.inferred(value) satisfies Promise<Value>,
    ((given) => given) satisfies ServiceHandlers<typeof methods>['plain'],
    // @ts-expect-error -- an annotation still gives the type
    client.annotated('7'),
  ];
}
