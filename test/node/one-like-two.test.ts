import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { concat, firstValueFrom, from, Observable, range, Subject, throwError, toArray } from 'rxjs';
import { must } from '../../src/base/assert.ts';
import { after as later } from '../../src/base/clock.ts';
import { readField } from '../../src/base/errors.ts';
import type { ChannelInput } from '../../src/cluster/rpc/service-types.ts';
import {
  call,
  channel,
  ClusterError,
  type ClusterNode,
  defineService,
  type Middleware,
  type NodeOptions,
  oneWay,
  type ServiceClient,
  stream,
  withOverflow,
} from '../../src/index.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { Invoice, Order, plainOrder } from '../database-rows.ts';

type Handler = (input: unknown) => unknown;
type Handlers = Partial<Record<keyof typeof methods, (input: never) => unknown>>;
type Send = (input: unknown) => Promise<unknown>;

/** Lets `handle` run on the server, and returns how the caller reaches it. `name` is new each time. */
type Kind = (handle: Handler, name: string) => Send | Promise<Send>;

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

const methods = {
  one: call<unknown, unknown>(),
  note: oneWay<unknown>(),
  many: stream<unknown>(),
  both: channel(),
};
const unused = (): never => assert.fail('this method is not called');

async function collect<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const all: Item[] = [];
  for await (const item of items) all.push(item);
  return all;
}

/** A cause that is no error does not travel. */
function toFields(error: unknown): unknown {
  if (!(error instanceof ClusterError)) return error;
  const { code, message, details, node, ran, cause } = error;
  // Only the text of an error from another node must name that node.
  const text = message.replace(/ \(at \S+\)$/, '');
  return {
    code,
    message: text,
    details,
    node,
    ran,
    cause: cause instanceof Error ? [cause.name, cause.message] : undefined,
  };
}

/** The handlers always run on the node `server`. The caller is that node, or another one. */
class Place {
  readonly cluster = new SimCluster(1, ['server', 'caller']);
  readonly #callerName: string;
  #names = 0;

  constructor(callerName: string) {
    this.#callerName = callerName;
  }

  get server(): ClusterNode {
    return this.cluster.node('server');
  }

  get caller(): ClusterNode {
    return this.cluster.node(this.#callerName);
  }

  async start(options: NodeOptions = {}, callerOptions: NodeOptions = {}): Promise<this> {
    await this.cluster.settle(this.cluster.start('server', { data: 'data', registry: true, ...options }));
    if (this.#callerName === 'caller') await this.cluster.settle(this.cluster.start('caller', callerOptions));
    return this;
  }

  get lastName(): string {
    return `n${this.#names}`;
  }

  createName(): string {
    this.#names += 1;
    return this.lastName;
  }

  async serve(handlers: Handlers): Promise<ServiceClient<typeof methods>> {
    const client = this.#register(handlers);
    await this.cluster.pass(500);
    return client;
  }

  #register(handlers: Handlers): ServiceClient<typeof methods> {
    const contract = defineService(this.createName(), { version: '1.0.0', methods });
    this.server.rpc.register(
      contract,
      Object.assign({ one: unused, note: unused, many: unused, both: unused }, handlers),
    );
    return this.caller.rpc.client(contract);
  }

  async open(kind: string, handle: Handler): Promise<Send> {
    const send = await this.cluster.settle(Promise.resolve(must(this.#kinds[kind], kind)(handle, this.createName())));
    await this.cluster.pass(500);
    return send;
  }

  /** The outcome of each input: the answer, or the fields of the error. */
  async run(kind: string, handle: Handler, inputs: readonly unknown[]): Promise<unknown[]> {
    const send = await this.open(kind, handle);
    const outcomes: unknown[] = [];
    for (const input of inputs) outcomes.push(await this.cluster.settle(send(input).catch(toFields)));
    return outcomes;
  }

  readonly #kinds: Record<string, Kind> = {
    call: (one) => this.#register({ one }).one,
    'streaming call': (handle) => {
      const client = this.#register({ many: (input) => [handle(input)] });
      return async (input) => (await collect(client.many(input)))[0];
    },
    channel: (handle) => {
      const client = this.#register({
        async *both(inputs: AsyncIterable<unknown>) {
          for await (const input of inputs) yield handle(input);
        },
      });
      return async (input) => (await collect(client.both([input])))[0];
    },
    request: (handle, name) => {
      this.server.bus.respond(`/${name}`, ({ value }) => handle(value));
      return async (input) => (await this.caller.bus.request(`/${name}`, input)).value;
    },
    object: async (handle, name) => {
      const type = await this.server.objects.define(name, {
        state: { last: undefined as unknown },
        methods: { run: (object, input: unknown) => (object.state.last = handle(input)) },
      });
      return (input) => this.caller.objects.get(type, 'x').run(input);
    },
    'one-way call': (handle) => withoutAnswer(handle, (note) => this.#register({ note }).note),
    event: (handle, name) =>
      withoutAnswer(handle, (take) => {
        this.server.bus.subscribe(`/${name}`, ({ value }) => take(value));
        return async (input) => this.caller.bus.publish(`/${name}`, input);
      }),
    consumer: (handle, name) =>
      withoutAnswer(handle, async (take) => {
        (await this.server.streams.define(name)).consumer('all').handle(({ value }) => take(value));
        const stored = await this.caller.streams.define(name);
        return (input) => stored.append(input);
      }),
    'stored stream': async (handle, name) => {
      await this.server.streams.define(name);
      const stored = await this.caller.streams.define(name);
      const values = from(stored.read());
      return async (input) => {
        await stored.append(input);
        let last: unknown;
        const subscription = values.subscribe(({ value }) => (last = value));
        await new Promise<void>((resolve) => this.#after(200, resolve));
        subscription.unsubscribe();
        return handle(last);
      };
    },
    job: async (handle, name) => {
      await this.server.jobs.define(name, { retry: { attempts: 1 } }, ({ input }) => handle(input));
      return async (input) => {
        const id = this.createName();
        await this.caller.jobs.start(name, { id, input });
        const { result, error } = await this.caller.jobs.wait(name, id);
        return error ?? result;
      };
    },
    'shared map': async (handle, name) => {
      await this.server.shared.join();
      return async (input) => {
        await this.caller.shared.map(name).set('key', input);
        return handle(await this.server.shared.map(name).get('key'));
      };
    },
  };

  #after(ms: number, run: () => void): void {
    const { simulator } = this.cluster;
    simulator.setTimer(later(simulator.now(), ms), run);
  }
}

/** For a kind whose caller hears nothing: the outcome is what the handler returns. */
async function withoutAnswer(handle: Handler, open: (take: Handler) => Send | Promise<Send>): Promise<Send> {
  let tell: Handler = unused;
  const send = await open((input) => tell(handle(input)));
  return (input) =>
    new Promise((resolve, reject) => {
      tell = resolve;
      send(input).catch(reject);
    });
}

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
        await place.run(kind, (input) => got.push(input), [new Order(), new Invoice()]);
        return got;
      });
      assert.deepEqual(inputs, [plainOrder, new Invoice()]);
    });
  }

  for (const kind of [...answeringKinds, 'job']) {
    it(`convert rows and restore registered classes in the result of a ${kind}`, async () => {
      const [answer] = await inBoth((place) => place.run(kind, () => [new Order(), new Invoice()], [1]));
      assert.deepEqual(answer, [kind === 'job' ? JSON.parse(JSON.stringify(plainOrder)) : plainOrder, new Invoice()]);
    });
  }

  it('give the next method of an object the state as it is stored', async () => {
    const [{ cluster, server }] = places;
    const seen: unknown[] = [];
    const type = await cluster.settle(
      server.objects.define('rows', {
        state: [] as unknown[],
        methods: {
          fill: ({ state }) => state.push(new Order(), new Invoice()),
          look: ({ state }) => seen.push(...state),
        },
      }),
    );
    const rows = server.objects.get(type, 'x');
    await cluster.settle(rows.fill().then(() => rows.look()));
    assert.deepEqual(seen, [plainOrder, new Invoice()]);
  });

  it('carry JSON in a shared map, and refuse bytes and instances', async () => {
    const inputs = [{ list: [1] }, Buffer.from('hi'), bytesOf(2), nested, new Money()];
    const [first, ...others] = await inBoth((place) => place.run('shared map', echo, inputs));
    assert.deepEqual(first, inputs[0]);
    assertRefused(others);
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
