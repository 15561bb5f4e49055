import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { concat, firstValueFrom, from, Observable, range, Subject, throwError, toArray } from 'rxjs';
import { readField } from '../../src/base/errors.ts';
import type { ChannelInput } from '../../src/cluster/rpc/service-types.ts';
import { ClusterError, type Middleware, withOverflow } from '../../src/index.ts';
import { Invoice, plainRow, Row } from '../database-rows.ts';
import { collect, type Handler, Place, unused } from './place.ts';

class Money {
  readonly cents = 5;
}

const bytesOf = (length: number): Uint8Array => Uint8Array.from({ length }, (_, at) => at % 251);
const lengths = [0, 2, 254, 255, 5000, 65_535, 300_000];
const nested = { file: Buffer.from('hi'), plain: bytesOf(2), list: [Buffer.from('a')] };
const data: readonly unknown[] = [
  ...lengths.flatMap((length) => [bytesOf(length), Buffer.from(bytesOf(length))]),
  // A value that comes often is sent as a record, and then as a shape.
  ...Array.from({ length: 20 }, () => nested),
  new Map([['in', new Set([Buffer.from('b'), bytesOf(1)])]]),
  { at: new Date(5), big: 7n, floats: Float32Array.of(1.5) },
];

const failures: readonly unknown[] = [
  new TypeError('no lines', { cause: new RangeError('too few') }),
  new ClusterError('not-found', 'no such order', { details: { id: 7, at: new Date(5) } }),
  new ClusterError('overloaded', 'try later'),
  'a text',
];

const answeringKinds = ['call', 'streaming call', 'channel', 'request', 'object'];
const dataKinds = [...answeringKinds, 'one-way call', 'event', 'consumer', 'stored stream'];

describe('local and remote operations', () => {
  let places: readonly [Place, Place];
  const echo: Handler = (input) => input;

  before(async () => {
    const options = { checkValues: true, rpc: { inputCredit: 2000 } };
    places = [await new Place('server').start(options), await new Place('caller').start(options)];
  });

  /** Returns the result, which is the same in both places. */
  async function inBoth<Result>(run: (place: Place) => Promise<Result>): Promise<Result> {
    const local = await run(places[0]);
    assert.deepEqual(await run(places[1]), local);
    return local;
  }

  const assertRefused = (outcomes: readonly unknown[]): void =>
    outcomes.forEach((outcome) => assert.equal(readField(outcome, 'code'), 'invalid-value'));

  for (const kind of dataKinds) {
    it(`preserve data types in a ${kind}`, async () => {
      assert.deepEqual(await inBoth((place) => place.run(kind, echo, data)), data);
    });
  }

  for (const kind of [...dataKinds, 'job']) {
    it(`convert rows and restore registered classes in the input of a ${kind}`, async () => {
      const inputs = await inBoth(async (place) => {
        const got: unknown[] = [];
        await place.run(kind, (input) => got.push(input), [new Row(), new Invoice()]);
        return got;
      });
      assert.deepEqual(inputs, [plainRow, new Invoice()]);
    });
  }

  for (const kind of [...answeringKinds, 'job']) {
    it(`convert rows and restore registered classes in the result of a ${kind}`, async () => {
      const [answer] = await inBoth((place) => place.run(kind, () => [new Row(), new Invoice()], [1]));
      assert.deepEqual(answer, [plainRow, new Invoice()]);
    });
  }

  it('give the next method of an object the state as it is stored', async () => {
    const [{ cluster, server }] = places;
    const seen: unknown[] = [];
    const type = await cluster.settle(
      server.objects.define('rows', {
        state: [] as unknown[],
        methods: {
          fill: ({ state }) => state.push(new Row(), new Invoice()),
          look: ({ state }) => seen.push(...state),
        },
      }),
    );
    const rows = server.objects.get(type, 'x');
    await cluster.settle(rows.fill().then(() => rows.look()));
    assert.deepEqual(seen, [plainRow, new Invoice()]);
  });

  for (const kind of [...answeringKinds, 'job']) {
    it(`give the same errors for a ${kind}`, async () => {
      const fail: Handler = (index) => {
        throw failures[Number(index)];
      };
      const outcomes = await inBoth((place) => place.run(kind, fail, [...failures.keys()]));
      assert.match(JSON.stringify(outcomes), /no lines.*no such order.*try later.*a text/);
    });
  }

  for (const kind of [...dataKinds, 'job', 'shared map']) {
    it(`refuse an input that cannot be serialized in a ${kind}, with checkValues`, async () => {
      const inputs = [new WeakMap(), { run: unused }];
      // Without the option, `publish` reports such a value only to `onFault`.
      if (kind === 'event') assertRefused(await places[0].run(kind, echo, inputs));
      else assertRefused(await inBoth((place) => place.run(kind, echo, inputs)));
    });
  }

  for (const kind of answeringKinds) {
    it(`refuse a result that cannot be serialized in a ${kind}, with checkValues`, async () => {
      assertRefused(await inBoth((place) => place.run(kind, () => new WeakMap(), [1])));
    });
  }

  it('differ without checkValues: local ones pass references', async () => {
    const [place, money] = [await new Place('server').start(), new Money()];
    for (const kind of ['call', 'streaming call', 'channel', 'request', 'event']) {
      assert.equal((await place.run(kind, echo, [money]))[0], money);
    }
  });

  describe('with an Observable as the input of a channel', () => {
    const upload = (input: () => ChannelInput<unknown>, emit?: (place: Place) => unknown): Promise<unknown> =>
      inBoth(async (place) => {
        const client = await place.serve({
          async *both(items: AsyncIterable<unknown>) {
            yield await collect(items);
          },
        });
        const answer = collect(client.both(input())).then(
          ([all]) => all,
          (error: unknown) => readField(error, 'code'),
        );
        await emit?.(place);
        return place.cluster.settle(answer);
      });

    for (const policy of ['error', 'latest'] as const) {
      it(`lose nothing of a Subject that the handler has capacity for, with the policy ${policy}`, async () => {
        let subject = new Subject<number>();
        const emit = async ({ cluster }: Place): Promise<void> => {
          for (const item of [1, 2]) subject.next(item);
          await cluster.pass(100);
          subject.next(3);
          subject.complete();
        };
        assert.deepEqual(await upload(() => withOverflow((subject = new Subject()), policy), emit), [1, 2, 3]);
      });
    }

    it("fill the credit of the handler's node and the queue, and overflow beyond them", async () => {
      assert.deepEqual(await upload(() => range(0, 0)), []);
      assert.equal(readField(await upload(() => withOverflow(range(0, 3024), 'error')), 'length'), 3024);
      assert.equal(await upload(() => withOverflow(range(0, 3025), 'error')), 'overflow');
      assert.equal(readField(await upload(() => range(0, 10_000)), 'length'), 10_000);
      assert.equal(await upload(() => range(0, 300_000)), 'overflow');
    });
  });

  for (const method of ['many', 'both'] as const) {
    it(`lose nothing of a Subject that the method "${method}" returns, also before its error`, async () => {
      const emitSoon = (): Subject<number> => {
        const subject = new Subject<number>();
        queueMicrotask(() => {
          for (let item = 0; item < 200; item += 1) subject.next(item);
          subject.error(new Error('the end'));
        });
        return subject;
      };
      const count = await inBoth(async (place) => {
        const client = await place.serve({ [method]: emitSoon });
        let items = 0;
        const reading = client[method]([]).drain(1, () => (items += 1));
        await place.cluster.settle(assert.rejects(reading, /the end/));
        return items;
      });
      assert.equal(count, 200);
    });

    it(`give a subscriber all that the method "${method}" emits synchronously`, async () => {
      const items = await inBoth(async (place) => {
        const client = await place.serve({ [method]: () => range(0, 500) });
        return place.cluster.settle(firstValueFrom(from(client[method]([])).pipe(toArray())));
      });
      assert.equal(items.length, 500);
    });
  }

  it("name the caller's own function in the error of a streaming call", async () => {
    for (const place of places) {
      const client = await place.serve({
        many: (items: unknown[]) =>
          concat(
            items,
            throwError(() => new Error('no')),
          ),
      });
      const readers = {
        async waitInLoop(): Promise<void> {
          for await (const item of client.many([])) assert.fail(String(item));
        },
        async comeLate(): Promise<void> {
          for await (const item of client.many([1, 2, 3])) assert.ok(item);
        },
        async drainAll(): Promise<void> {
          await client.many([1]).drain(1, String);
        },
      };
      for (const [name, read] of Object.entries(readers)) {
        const stack = new RegExp(`many \\(call of a service\\)\\n +at async ${name} `);
        await place.cluster.settle(assert.rejects(read(), { stack }));
      }
    }
  });

  describe('cancel an idle source when the subscriber of from() unsubscribes', () => {
    type Open = (place: Place, name: string, onEnd: () => void) => Promise<AsyncIterable<unknown>>;
    const sources: Record<string, Open> = {
      'a streaming call': async (place, _name, onEnd) =>
        (await place.serve({ many: () => new Observable(() => onEnd) })).many(1),
      'a streaming call by name': async (place, _name, onEnd) => {
        await place.serve({ many: () => new Observable(() => onEnd) });
        return place.caller.rpc.invokeStream(place.lastName, 'many', 1);
      },
      requestMany: async ({ server, caller, cluster }, name, onEnd) => {
        server.bus.respond(`/${name}`, (_event, { signal }) => once(signal, 'abort').then(onEnd));
        await cluster.pass(500);
        return caller.bus.requestMany(`/${name}`, 1, { timeoutMs: 3_600_000 });
      },
      'a reading': async ({ server, caller, cluster }, name, onEnd) => {
        await cluster.settle(server.streams.define(name));
        const { signal } = new AbortController();
        signal.removeEventListener = onEnd;
        return (await cluster.settle(caller.streams.define(name))).read({ signal });
      },
    };
    for (const [what, open] of Object.entries(sources)) {
      it(what, async () => {
        for (const place of places) {
          let isEnded = false;
          const subscription = from(await open(place, place.createName(), () => (isEnded = true))).subscribe();
          await place.cluster.pass(500);
          assert.equal(isEnded, false);
          subscription.unsubscribe();
          await place.cluster.until(() => isEnded, 1000);
        }
      });
    }

    it('a consumer, whose next event then goes to another member', async () => {
      const attempts = await inBoth(async ({ server, caller, cluster }) => {
        await cluster.settle(server.streams.define('left'));
        const stored = await cluster.settle(caller.streams.define('left'));
        const subscription = from(stored.consumer('all')).subscribe();
        await cluster.pass(500);
        subscription.unsubscribe();
        await cluster.pass(500);
        await cluster.settle(stored.append(1));
        await cluster.pass(500);
        return (await cluster.settle(firstValueFrom(from(stored.consumer('all'))))).attempt;
      });
      assert.equal(attempts, 1);
    });
  });
});

describe('the context on one node and on two', () => {
  /** What a middleware sees of each kind, and whether its caller waits for it. */
  const rows = {
    call: ['call', true],
    'streaming call': ['call', true],
    channel: ['call', true],
    request: ['request', true],
    object: ['object', true],
    'one-way call': ['call', false],
    event: ['event', false],
    consumer: ['consumer', false],
    job: ['job', false],
  } as const;
  const user = new AsyncLocalStorage<string>();
  const wrapped = new AsyncLocalStorage<string>();
  let seen: string[] = [];
  let places: readonly Place[];

  const middleware: Middleware = async ({ kind, name, meta }, next) => {
    seen.push(`${kind} ${name.replace('/', '')} for ${meta['tenant']}`);
    await Promise.resolve();
    return wrapped.run('wrapped', () => next({ meta: { checked: 'yes' } }));
  };

  before(async () => {
    const options = { middleware: [middleware] };
    places = [await new Place('server').start(options), await new Place('caller').start(options, { context: true })];
  });

  after(() => [user, wrapped].forEach((storage) => storage.disable()));

  for (const [kind, [seenAs, isAwaited]] of Object.entries(rows)) {
    it(`passes meta to a ${kind}, through one middleware that sees no built-in traffic`, async () => {
      for (const place of places) {
        seen = [];
        const send = await place.open(kind, () => [place.server.context.current()?.meta, wrapped.getStore()]);
        const name = place.lastName;
        const answer = place.caller.context.run({ meta: { tenant: 'acme' } }, () => send(1));
        assert.deepEqual(await place.cluster.settle(answer), [{ tenant: 'acme', checked: 'yes' }, 'wrapped']);
        assert.deepEqual(await place.cluster.settle(send(1)), [{ checked: 'yes' }, 'wrapped']);
        assert.deepEqual(seen, [`${seenAs} ${name} for acme`, `${seenAs} ${name} for undefined`]);
      }
    });

    it(`passes meta from the handler of a ${kind} to what it sends`, async () => {
      for (const place of places) {
        let inner: unknown;
        const topic = `/${place.createName()}`;
        place.caller.bus.subscribe(topic, () => (inner = place.caller.context.current()?.meta['tenant']));
        const send = await place.open(kind, () => place.server.bus.publish(topic, 1).dropped);
        await place.cluster.settle(place.caller.context.run({ meta: { tenant: 'acme' } }, () => send(1)));
        await place.cluster.until(() => inner !== undefined, 1000);
        assert.equal(inner, 'acme');
      }
    });

    it(`passes ${isAwaited ? 'the' : 'neither'} deadline ${isAwaited ? 'and the' : 'nor'} cancellation to a ${kind}`, async () => {
      for (const place of places) {
        const send = await place.open(kind, () => Number(place.server.context.current()?.remainingMs()) < 3001);
        const sendIn = (options: { timeoutMs?: number; signal?: AbortSignal }): Promise<unknown> =>
          place.cluster.settle(
            place.caller.context.run(options, () => send(1)).catch((error: unknown) => readField(error, 'code')),
          );
        assert.equal(await sendIn({ timeoutMs: 3000 }), isAwaited);
        assert.equal(await sendIn({ signal: AbortSignal.abort() }), isAwaited ? 'cancelled' : false);
      }
    });

    it(`never gives a ${kind} the AsyncLocalStorage of another request`, async () => {
      for (const place of [await new Place('server').start(), await new Place('caller').start()]) {
        const send = await user.run('eve', () => place.open(kind, () => user.getStore() ?? 'nobody'));
        for (const name of ['ada', 'bob']) {
          const answer = user.run(name, () => send(1));
          // The simulator runs timers and links in the context of whoever lets time pass.
          const store = await user.run('eve', () => place.cluster.settle(answer));
          assert.ok(store === name || store === 'nobody', `${name} has run as ${String(store)}`);
        }
      }
    });
  }
});

describe('the error of a handler on the node of its caller', () => {
  it('has the thrown value as its cause', async () => {
    const { cluster, server } = await new Place('server').start();
    const thrown = new RangeError('too few');
    const fail = (): never => {
      throw thrown;
    };
    server.bus.respond('/fail', fail);
    const type = await cluster.settle(server.objects.define('failing', { state: 0, methods: { fail } }));
    for (const send of [() => server.bus.request('/fail', 1), () => server.objects.get(type, 'a').fail()]) {
      await assert.rejects(cluster.settle<unknown>(send()), (error) => readField(error, 'cause') === thrown);
    }
    cluster.kill('server', 'reset');
  });
});
