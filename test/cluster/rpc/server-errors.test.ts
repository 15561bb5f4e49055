import assert from 'node:assert/strict';
import { from, lastValueFrom } from 'rxjs';
import * as z from 'zod';
import { silentLogger } from '../../../src/base/logger.ts';
import { errorToResponse } from '../../../src/console/error-response.ts';
import { errorToBody } from '../../../src/host/operations/live.ts';
import { errorToRefusal, refusalToError } from '../../../src/features/edge/refusal.ts';
import {
  call,
  ClusterError,
  type ClusterNode,
  defineError,
  defineEvent,
  defineService,
  mayHaveRun,
  notExecuted,
  stream,
} from '../../../src/index.ts';
import { RepeatLimitLogger } from '../../../src/io/nodejs/repeat-limit-logger.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

const soldOut = defineError('sold-out', { status: 400 });
const placed = defineEvent('/placed', z.number());
const missing = defineService('missing', { version: '1.0.0', methods: { get: call() } });
const stock = defineService('stock', {
  version: '1.0.0',
  methods: { take: call({ input: z.string(), idempotent: true }), once: call() },
});
const methods = {
  get: call({ input: z.string(), output: z.number(), idempotent: true }),
  list: stream({ input: z.string(), output: z.number(), idempotent: true }),
  push: stream({ input: z.string(), output: z.number(), idempotent: true }),
};
const orders = defineService('orders', { version: '1.0.0', methods });
const gateway = defineService('gateway', { version: '1.0.0', methods: { get: methods.get } });

const stockErrors: Record<string, () => Error> = {
  declared: () => soldOut.create(),
  'not-found': () => new ClusterError('not-found', 'no such item'),
  untouched: () => notExecuted(new ClusterError('conflict', 'nothing has changed')),
  unavailable: () => new ClusterError('unavailable', 'the database restarts'),
  overloaded: () => new ClusterError('overloaded', 'the database is busy'),
  bug: () => new TypeError('oops'),
};

/** By input: the caller's error code, the HTTP status, and the number of log lines. */
const outcomes = {
  'wrong-output': ['invalid-value', 500, 1],
  'wrong-call': ['invalid-value', 500, 1],
  'wrong-option': ['invalid-options', 500, 1],
  'no-service': ['no-responders', 503, 1],
  overloaded: ['overloaded', 503, 1],
  'no-method': ['not-found', 500, 1],
  unavailable: ['unavailable', 503, 1],
  bug: ['remote', 502, 1],
  declared: ['invalid-value', 400, 0],
  'not-found': ['not-found', 404, 0],
  untouched: ['conflict', 409, 0],
  own: ['invalid-value', 400, 0],
};

const busOutcomes = {
  'no-responder': ['no-responders', 503, 1],
  'wrong-event': ['invalid-value', 500, 1],
  responder: ['conflict', 409, 0],
};

describe('the errors of a server', () => {
  let cluster: SimCluster;
  let server: ClusterNode;
  let caller: ClusterNode;
  let logged: string[];
  let stockRuns: number;

  async function order(input: string): Promise<number> {
    const client = server.rpc.client(stock);
    if (input === 'wrong-output') return 'three' as never;
    if (input === 'own') throw new ClusterError('invalid-value', 'the handler rejects its input');
    if (input === 'wrong-call') await client.take(7 as never);
    if (input === 'wrong-option') await client.take('', { timeoutMs: -1 });
    if (input === 'no-service') await server.rpc.client(missing).get();
    if (input === 'no-responder') await server.bus.request('/nobody', 1);
    if (input === 'responder') await server.bus.request('/conflict', 1);
    if (input === 'wrong-event') placed.publish(server.bus, {}, 'one' as never);
    if (input === 'no-method') await server.rpc.invoke('stock', 'misspelled', undefined);
    await (input === 'once' ? client.once() : client.take(input));
    return 3;
  }

  async function outcomeOf(failing: Promise<unknown>): Promise<unknown[]> {
    const error = await cluster.settle(failing.catch((thrown: unknown) => thrown));
    assert.ok(error instanceof ClusterError, String(error));
    const { status } = errorToResponse(error);
    const behindEdge = refusalToError(errorToRefusal(1, error));
    assert.equal(errorToResponse(behindEdge).status, status, 'behind an edge');
    assert.deepEqual(behindEdge.details, error.details);
    return [error.code, status, logged.splice(0).length];
  }

  async function start(registry = false): Promise<void> {
    [logged, stockRuns] = [[], 0];
    cluster = new SimCluster(1, ['server', 'caller']);
    const logger = { ...silentLogger, error: (text: string) => void logged.push(text) };
    server = await cluster.settle(cluster.start('server', { logger, ...(registry && { registry }) }));
    caller = await cluster.settle(cluster.start('caller', { logger }));
    const take = (input: string): void => {
      stockRuns += 1;
      throw stockErrors[input]?.() ?? new Error(`no error for ${input}`);
    };
    caller.rpc.register(stock, { take, once: () => take('unavailable') });
    caller.bus.respond('/conflict', () => {
      throw new ClusterError('conflict', 'the order exists');
    });
    server.rpc.register(orders, {
      get: order,
      async *list(input) {
        yield await order(input);
      },
      push: (input) => from(order(input)),
    });
    caller.rpc.register(gateway, { get: (input) => caller.rpc.client(orders).get(input) });
    await cluster.pass(500);
  }

  afterEach(() => {
    for (const name of cluster.running) cluster.kill(name, 'reset');
  });

  it('are marked in the body for a client, because a stream has no status', async () => {
    await start();
    for (const [input, blame] of [
      ['wrong-output', 'server'],
      ['own', undefined],
    ] as const) {
      const failing = lastValueFrom(caller.rpc.client(orders).list(input).toObservable());
      assert.equal(Reflect.get(Object(await cluster.settle(failing.catch(errorToBody))), 'blame'), blame);
    }
  });

  it('say that a stream has not run if it throws notExecuted before its first item', async () => {
    await start();
    const ledger = defineService('ledger', { version: '1.0.0', methods: { list: stream<number[], number>() } });
    let runs = 0;
    server.rpc.register(ledger, {
      async *list(items) {
        runs += 1;
        yield* items;
        throw notExecuted(new ClusterError('unavailable', 'the ledger restarts'));
      },
    });
    await cluster.pass(500);
    for (const { rpc } of [server, caller]) {
      for (const [items, expected] of [
        [[], [false, 4]],
        [[1], [true, 1]],
      ] as const) {
        runs = 0;
        const failing = lastValueFrom(
          rpc
            .client(ledger)
            .list([...items])
            .toObservable(),
        );
        assert.deepEqual([await cluster.settle(failing.catch(mayHaveRun)), runs], expected);
      }
    }
  });

  const ways: Record<string, (input: string) => Promise<unknown>> = {
    'a local call': (input) => server.rpc.client(orders).get(input),
    'a remote call': (input) => caller.rpc.client(orders).get(input),
    'a local stream': (input) => lastValueFrom(server.rpc.client(orders).list(input).toObservable()),
    'a remote stream': (input) => lastValueFrom(caller.rpc.client(orders).list(input).toObservable()),
    'an Observable': (input) => lastValueFrom(caller.rpc.client(orders).push(input).toObservable()),
    'a call through another service': (input) => server.rpc.client(gateway).get(input),
  };
  for (const [way, make] of Object.entries(ways)) {
    it(`keep their code, are logged once, and are not blamed on the client of ${way}`, async () => {
      await start();
      for (const [input, expected] of Object.entries(outcomes)) {
        assert.deepEqual(await outcomeOf(make(input)), expected, input);
      }
      assert.deepEqual(await outcomeOf(make(7 as never)), ['invalid-value', 400, 0]);
    });

    it(`are retried at one level only, in ${way}`, async () => {
      await start();
      await outcomeOf(make('unavailable'));
      assert.equal(stockRuns, 4);
      await outcomeOf(make('once'));
      assert.equal(stockRuns, 8, 'a nested call that is not idempotent is left to the nearest caller that is');
    });
  }

  for (const [input, expected] of Object.entries(busOutcomes)) {
    it(`include the failures of a handler on the bus: ${input}`, async () => {
      await start();
      assert.deepEqual(await outcomeOf(caller.rpc.client(orders).get(input)), expected);
    });
  }

  for (const kind of ['call', 'stream'] as const) {
    it(`are still retried by an outer caller after a ${kind} that had only its free second attempt`, async () => {
      await start();
      const inner = defineService('inner', { version: '1.0.0', methods: { call: call(), stream: stream() } });
      const outer = defineService('outer', { version: '1.0.0', methods: { get: call({ idempotent: true }) } });
      let [choices, runs] = [0, 0];
      const run = (): number[] => {
        runs += 1;
        if (runs === 1) throw new ClusterError('unavailable', 'the database restarts');
        return [runs];
      };
      const leaving = caller.rpc.register(inner, { call: () => void run(), stream: run }, { id: 'leaving' });
      caller.rpc.register(inner, { call: () => void run(), stream: run }, { id: 'staying' });
      const client = server.rpc.client(inner, {
        select: (targets) => {
          choices += 1;
          if (choices > 1) return targets.find(({ instanceId }) => instanceId === 'staying');
          leaving.stop();
          return targets.find(({ instanceId }) => instanceId === 'leaving');
        },
      });
      server.rpc.register(outer, {
        get: async () => {
          await (kind === 'call' ? client.call() : lastValueFrom(client.stream().toObservable()));
        },
      });
      await cluster.pass(500);
      await cluster.settle(caller.rpc.client(outer).get());
      assert.deepEqual([choices, runs], [3, 2]);
    });
  }

  it('include a response that cannot be encoded, and are logged once a minute', async () => {
    await start();
    server.rpc.register(missing, { get: () => Symbol('no data') as never });
    await cluster.pass(500);
    const client = caller.rpc.client(missing);
    assert.deepEqual(await outcomeOf(client.get()), ['invalid-value', 500, 1]);
    assert.deepEqual(await outcomeOf(client.get()), ['invalid-value', 500, 0]);
  });

  it('stay errors of the server when they are replayed for an idempotency key', async () => {
    await start(true);
    server.rpc.register(missing, { get: () => caller.rpc.client(stock).take(7 as never) });
    const keyed = (): Promise<unknown> => server.rpc.client(missing).get(undefined, { idempotencyKey: 'one' });
    assert.deepEqual(await outcomeOf(keyed()), ['invalid-value', 500, 1]);
    assert.deepEqual(await outcomeOf(keyed()), ['invalid-value', 500, 0]);
  });
});

describe('the errors of a server in the default log', () => {
  it('name each failing method once a minute, however many fail', async () => {
    const cluster = new SimCluster(1, ['a']);
    const logged: unknown[] = [];
    const logger = new RepeatLimitLogger(
      new Simulator({ seed: 1 }),
      ({ fields }) => logged.push(fields['method']),
      'error',
    );
    await cluster.startAll({ logger });
    const { rpc } = cluster.node('a');
    const names = Array.from({ length: 8 }, (_, index) => `method${index}`);
    const many = defineService('many', {
      version: '1.0.0',
      methods: Object.fromEntries(names.map((name) => [name, call()])),
    });
    rpc.register(many, Object.fromEntries(names.map((name) => [name, () => rpc.client(missing).get()])));
    for (const name of [...names, ...names]) {
      await assert.rejects(cluster.settle(rpc.invoke('many', name, undefined)), { code: 'no-responders' });
    }
    assert.deepEqual(logged, names);
  });
});
