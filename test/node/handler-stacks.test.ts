import assert from 'node:assert/strict';
import { terminalLogger } from '../../src/cli/terminal-logger.ts';
import {
  call,
  ClusterError,
  type ClusterNode,
  createLocalBus,
  defineObject,
  defineRuleStep,
  defineService,
  defineDeviceProtocol,
  JsonLogger,
} from '../../src/index.ts';
import type { NodeOptions } from '../../src/index.ts';
import { oneWay, stream } from '../../src/cluster/rpc/contract.ts';
import { UserListeners } from '../../src/cluster/membership/user-listeners.ts';
import type { DeviceClient } from '../../src/features/devices/api/device.ts';
import { GuardedProtocol } from '../../src/features/devices/gateway/guarded-protocol.ts';
import { adaptLogger } from '../../src/io/nodejs/choose-logger.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { KeptTerminal } from '../cli/cli-fixture.ts';
import { runRuleText } from '../features/rules/cluster-rules.ts';

const shop = defineService('shop', {
  version: '1.0.0',
  methods: { order: call<number, unknown>(), note: oneWay<number>(), list: stream<number>() },
});

async function parseOrder(): Promise<unknown> {
  await Promise.resolve();
  return JSON.parse('{');
}

function otherBug(): never {
  throw new TypeError('no lines\n    at forged (\u001B[2J)');
}

const cart = defineObject('cart', {
  state: { due: 0 },
  methods: {
    fail: parseOrder,
    remind: (object) => object.setReminder('fail', { after: '1s' }),
    time: (object) => object.setTimer('fail', { after: '1s' }),
  },
});

describe('the stack of a handler that throws', () => {
  let cluster: SimCluster;
  let node: ClusterNode;
  let terminal: KeptTerminal;
  const count = (text: string): number => terminal.notes.join('\n').split(text).length - 1;
  /** V8 adds the name of the property by which a function was called, as in `parseOrder [as fail]`. */
  const countFrames = (name: string): number => count(`${name} (`) + count(`${name} [as `);
  const order = (input = 1): Promise<unknown> => cluster.settle(node.rpc.client(shop).order(input).catch(String));
  const pass = (ms: number): Promise<unknown> => cluster.simulator.runUntil(() => false, ms);

  async function start(logger?: NodeOptions['logger']): Promise<void> {
    terminal = new KeptTerminal();
    cluster = new SimCluster(1, ['a', 'b']);
    const options = { data: 'data', registry: true, logger: logger ?? terminalLogger(terminal, false) };
    await cluster.settle(cluster.start('a', options));
    node = cluster.node('a');
  }

  function serve(handler: (input: number) => Promise<unknown>): void {
    node.rpc.register(shop, {
      order: handler,
      note: handler,
      async *list(input) {
        yield await handler(input);
      },
    });
  }

  async function callCart(method: 'fail' | 'remind' | 'time'): Promise<void> {
    await node.objects.define(cart);
    await node.objects.get(cart, 'x')[method]();
  }

  const kinds: Record<string, () => unknown> = {
    'a call': () => node.rpc.client(shop).order(1),
    'a one-way call': () => node.rpc.client(shop).note(1),
    'a streaming call': () => node.rpc.client(shop).list(1).drain(1, String),
    'an event': () => [node.bus.subscribe('/e', parseOrder), node.bus.publish('/e', 1)],
    'a request': () => {
      node.bus.respond('/q', parseOrder);
      return node.bus.request('/q', 1);
    },
    'a job': async () => {
      await node.jobs.define('sum', {}, parseOrder);
      await node.jobs.start('sum', { id: '1' });
    },
    'an object': () => callCart('fail'),
    'a reminder': () => callCart('remind'),
    'a timer': () => callCart('time'),
  };
  for (const [kind, cause] of Object.entries(kinds)) {
    it(`is logged once for ${kind}`, async () => {
      await start();
      serve(parseOrder);
      await cluster.settle(Promise.allSettled([cause()]));
      await pass(10_000);
      assert.equal(countFrames('parseOrder'), 1, terminal.notes.join('\n'));
    });
  }

  it('is logged once for a consumer, and the dead letter is logged too', async () => {
    await start();
    const orders = await cluster.settle(node.streams.define('orders'));
    await cluster.settle(orders.append(1));
    orders.consumer('billing', { retry: { attempts: 2 } }).handle(parseOrder);
    await pass(10_000);
    assert.equal(countFrames('parseOrder'), 1);
    assert.equal(count('the event comes again'), 0);
    assert.match(terminal.notes.at(-1) ?? '', /went to the dead-letter stream.*consumer=billing.*attempts=2/);
  });

  it('is logged once a minute in an error storm, which hides no other bug', async () => {
    await start();
    serve((input) => (input === 0 ? otherBug() : parseOrder()));
    node.bus.subscribe('/e', ({ value }) => (value === 0 ? otherBug() : parseOrder()));
    for (let input = 50; input >= 0; input -= 1) {
      node.bus.publish('/e', input);
      await order(input);
    }
    assert.deepEqual([countFrames('parseOrder'), countFrames('otherBug')], [2, 2]);
    assert.deepEqual([count('\n    at forged'), count('\u001B')], [0, 0]);
    await pass(61_000);
    await order();
    assert.equal(countFrames('parseOrder'), 3);
  });

  it('is the same stack, whichever part of the event loop has run the handler', async () => {
    await start();
    const ends = [
      '',
      '\n    at runNextTicks (node:internal/process/task_queues:65:5)',
      '\n    at node:internal/timers:5:9',
    ];
    const stackOf = (input: number): string => `Error: bad\n    at price (shop.js:1:1)${ends[input]}`;
    serve((input) => Promise.reject(Object.assign(new Error('bad'), { stack: stackOf(input) })));
    for (const input of ends.keys()) await order(input);
    assert.equal(count('price ('), 1);
  });

  it('is logged for each handler that fails in the same frames of a library, but not for each topic', async () => {
    await start();
    const fail = (): Promise<never> =>
      Promise.reject(Object.assign(new Error('bad'), { stack: 'Error: bad\n    at query (pg.js:1:1)' }));
    const bank = defineService('bank', { version: '1.0.0', methods: { pay: call(), refund: call() } });
    node.rpc.register(bank, { pay: fail, refund: fail });
    serve(fail);
    for (const id of ['one', 'two']) node.bus.subscribe('/e/*', fail, { id });
    for (const round of [1, 2]) {
      await order();
      await cluster.settle(Promise.allSettled([node.rpc.client(bank).pay(), node.rpc.client(bank).refund()]));
      node.bus.publish(`/e/${round}`, 1);
    }
    await pass(1000);
    assert.equal(count('query ('), 5);
  });

  it('is also rate-limited in the error field of a JsonLogger', async () => {
    const lines: string[] = [];
    await start(new JsonLogger({ level: 'error', write: (line) => lines.push(line) }));
    node.bus.subscribe('/e', otherBug);
    for (const value of [1, 2]) node.bus.publish('/e', value);
    const errors = lines.map((line) => JSON.stringify(JSON.parse(line).error));
    assert.deepEqual(
      errors.map((error) => [error.includes('no lines'), error.includes('otherBug')]),
      [
        [true, true],
        [true, false],
      ],
    );
  });

  it('includes the causes of the error in pino, even if they form a cycle', () => {
    const lines: string[] = [];
    const write = (fields: unknown): void => void lines.push(JSON.stringify(fields));
    const pino = { error: write, info: write, debug: write, bindings: () => ({}), levels: {} };
    const cycle = new Error('again');
    cycle.cause = cycle;
    const cause = new Error('refused', { cause: { message: 'status 401', authorization: 'the secret' } });
    for (const error of [new ClusterError('unavailable', 'no server', { cause }), cycle]) {
      adaptLogger(pino).error('failed', { error });
    }
    assert.deepEqual(JSON.parse(lines[0] ?? '').error.cause, { message: 'refused', cause: { message: 'status 401' } });
    assert.match(lines[1] ?? '', /again.*again/);
  });

  it('is logged once for a custom rule step, even after a failed expression, which is logged without one', async () => {
    await start();
    const own = defineRuleStep({ read: () => undefined, compile: () => otherBug });
    const text = 'name: r\nfrom: /in\nwhere: value.on\nown: true';
    const rules = await cluster.settle(runRuleText(node, text, { own }));
    for (const value of [{}, { on: true }, { on: true }]) node.bus.publish('/in', value);
    await pass(1000);
    const failures = terminal.notes.filter((note) => note.includes('a rule failed'));
    assert.deepEqual(
      failures.map((note) => [note.includes('    at '), note.includes('otherBug (')]),
      [
        [false, false],
        [true, true],
      ],
    );
    await cluster.settle(rules.stop());
  });

  it('is logged for a listener of the membership', async () => {
    await start();
    const listeners = new UserListeners<number>(node.parts.logger, 'members');
    listeners.add(otherBug);
    for (const event of [1, 2]) listeners.notify(event);
    assert.equal(countFrames('otherBug'), 1);
  });

  it('is logged for a device protocol, but not for a frame that it refuses', async () => {
    await start();
    const defined = defineDeviceProtocol({
      product: 'meter',
      decode(frame) {
        if (frame.length > 0) return otherBug();
        throw new Error('wrong checksum');
      },
    });
    const client = { clientId: 'm1', remote: '192.0.2.1:1' } as DeviceClient;
    for (const protocol of [defined, { ...defined, name: 'plain', decode: otherBug }]) {
      const guarded = new GuardedProtocol(protocol, node.parts.logger);
      for (const size of [0, 1, 1]) {
        assert.ok('fault' in guarded.decode({ topic: '', payload: new Uint8Array(size), qos: 0, headers: {} }, client));
      }
    }
    assert.deepEqual([countFrames('otherBug'), count('wrong checksum')], [2, 0]);
  });

  it('is logged for a schema error in an event handler, which has no caller to respond to', async () => {
    await start();
    node.bus.subscribe('/e', function checkOrder() {
      throw Object.assign(new Error('refused by a schema'), { issues: [] });
    });
    node.bus.publish('/e', 1);
    assert.equal(count('checkOrder'), 1);
  });

  it('is missing for a thrown object, of which only the message is logged', async () => {
    await start();
    const thrown: unknown = { message: 'refused', headers: { authorization: 'the secret' } };
    serve(() => {
      throw thrown;
    });
    await order();
    assert.deepEqual([count('the secret'), count('error=refused')], [0, 1]);
  });

  it('is also rate-limited in a bus without a node', () => {
    terminal = new KeptTerminal();
    const bus = createLocalBus({ logger: terminalLogger(terminal, false) });
    bus.subscribe('/e', otherBug);
    for (let index = 0; index < 9; index += 1) bus.publish('/e', index);
    bus.stop();
    assert.equal(countFrames('otherBug'), 1);
  });

  it('is not logged for an error that is the intended response', async () => {
    await start();
    const answers = [
      new ClusterError('conflict', 'sold out', { cause: new Error('none left') }),
      new DOMException('cancelled', 'AbortError'),
      Object.assign(new Error('refused by a schema'), { issues: [] }),
    ];
    serve((input) => Promise.reject(answers[input]));
    for (const input of answers.keys()) await order(input);
    assert.equal(count('threw'), 0);
  });

  it('reaches neither a caller nor a log subscriber, and the caller gets its own line', async () => {
    await start();
    serve(parseOrder);
    await cluster.startAll();
    const [other, lines] = [cluster.node('b'), new Array<unknown>()];
    other.bus.subscribe('/logging/error/a', ({ value }) => void lines.push(value));
    await pass(3000);
    async function checkOut(from: ClusterNode): Promise<void> {
      await from.rpc.client(shop).order(1);
    }
    for (const from of [other, node]) {
      const error = await cluster.settle(checkOut(from).catch((thrown: unknown) => thrown));
      assert.ok(error instanceof ClusterError && error.cause instanceof Error);
      assert.match(error.stack ?? '', /\(at a\)\n +at shop\.order .*\n +at async checkOut /);
      assert.doesNotMatch(`${error.stack}${error.cause.stack}`, /parseOrder/);
    }
    await pass(1000);
    assert.equal(lines.length, 1);
    assert.doesNotMatch(JSON.stringify(lines), /parseOrder|JSON\.parse/);
  });

  const each = (write: (...given: unknown[]) => void) => ({ error: write, warn: write, debug: write });
  const loggers: Record<string, (write: (line: string) => void) => NodeOptions['logger']> = {
    JsonLogger: (write) => new JsonLogger({ write }),
    'the terminal with --json': (write) => terminalLogger(Object.assign(new KeptTerminal(), { note: write }), true),
    'a logger like pino': (write) => ({
      ...each((fields) => write(JSON.stringify(fields))),
      info: String,
      bindings: () => ({}),
      levels: {},
    }),
    'a logger like winston': (write) => ({ ...each((_, fields) => write(JSON.stringify(fields))), info: String }),
    'a logger like that of NestJS': (write) => ({ ...each((text) => write(String(text))), log: String }),
  };
  for (const [name, create] of Object.entries(loggers)) {
    it(`arrives with its fields in ${name}`, async () => {
      const lines: string[] = [];
      await start(create((line) => lines.push(line)));
      serve(parseOrder);
      await order();
      await order();
      const found = lines.filter((line) => line.includes('parseOrder'));
      assert.equal(found.length, 1);
      assert.match(found[0] ?? '', /service\W+shop.*SyntaxError/s);
    });
  }
});
