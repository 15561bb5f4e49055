import assert from 'node:assert/strict';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { call, channel, defineService, oneWay, stream } from '../../../../src/cluster/rpc/contract.ts';
import { readField } from '../../../../src/base/errors.ts';
import { eventually } from '../../../integration/process-fixture.ts';
import { startSmallHeaps } from '../../../small-heaps.ts';

const slow = defineService('slow', {
  version: '1.0.0',
  methods: {
    ask: call<string, number>(),
    tell: oneWay<string>(),
    list: stream<string, number>(),
    talk: channel<string, number>(),
  },
});
/** It counts as 200 kB, so five fill an eighth of the heap. */
const long = 'x'.repeat(100_000);
const ann = { 'scalebus-user': 'ann' };

async function start() {
  const { cluster, nodes } = await startSmallHeaps(8_000_000, ['a', 'b']);
  const [a, b] = nodes;
  assert.ok(a !== undefined && b !== undefined);
  const running: (() => void)[] = [];
  const work = (): Promise<number> => new Promise((resolve) => void running.push(() => resolve(1)));
  a.rpc.register(slow, {
    ask: work,
    tell: async () => {
      await work();
    },
    async *list() {
      yield await work();
    },
    async *talk() {
      yield await work();
    },
  });
  a.bus.respond('/slow', work, { concurrencyMax: 1000 });
  await cluster.pass(500);
  /** Gives up after 20 ms, again and again. Returns the code of the last error. */
  const repeat = async (send: (signal: AbortSignal) => Promise<unknown>, times = 12): Promise<unknown> => {
    let code: unknown;
    for (let count = 0; count < times; count += 1) {
      const abort = new AbortController();
      const outcome = send(abort.signal).catch((error: unknown) => (code = readField(error, 'code')));
      await cluster.pass(20);
      abort.abort();
      await cluster.settle(outcome);
    }
    await cluster.pass(20);
    return code;
  };
  const finish = async (): Promise<void> => {
    for (const end of running.splice(0)) end();
    await cluster.pass(20);
  };
  return { a, b, running, repeat, finish };
}

async function* fourItems(): AsyncGenerator<string> {
  for (let count = 0; count < 4; count += 1) yield long.slice(0, 25_000);
}

describe('handlers for which no caller waits', () => {
  for (const place of ['a', 'b'] as const) {
    it(`are limited by input size, and count until they end: from node ${place}`, async () => {
      const { running, repeat, finish, ...nodes } = await start();
      const { rpc, bus } = nodes[place];
      const client = rpc.client(slow, { retry: { attempts: 1 } });
      const ways: Record<string, (signal: AbortSignal) => Promise<unknown>> = {
        cancelled: (signal) => client.ask(long, { signal }),
        'out of time': () => client.ask(long, { timeoutMs: 15 }),
        stream: (signal) => client.list(long, { signal }).drain(1, () => undefined),
        channel: (signal) => client.talk(fourItems(), { signal }).drain(1, () => undefined),
        'one-way of a login': () => client.tell(long, { headers: ann }),
        request: (signal) => bus.request('/slow', long, { signal }),
      };
      for (const [name, send] of Object.entries(ways)) {
        await repeat(send, 7);
        assert.equal(running.length, 5, name);
        await finish();
      }
    });
  }

  it('refuse only their own login, with overloaded', async () => {
    const { a, running, repeat } = await start();
    const client = a.rpc.client(slow, { retry: { attempts: 1 } });
    assert.equal(await repeat((signal) => client.ask(long, { signal, headers: ann })), 'overloaded');
    assert.equal(await repeat(() => client.tell('', { headers: ann }), 1), 'overloaded');
    for (const headers of [{ 'scalebus-user': 'ben' }, { via: 'far hall' }, {}]) {
      assert.equal(await repeat((signal) => client.ask('', { signal, headers }), 1), 'cancelled');
    }
    assert.equal(running.length, 8);
  });

  it('share one limit, however many logins there are', async () => {
    const { a, running, repeat } = await start();
    const client = a.rpc.client(slow, { retry: { attempts: 1 } });
    let count = 0;
    await repeat((signal) => client.ask(long.repeat(2), { signal, headers: { 'scalebus-user': `u${count++}` } }));
    assert.equal(running.length, 5);
  });

  it('may have an input with cycles, or with a getter that throws', async () => {
    const { a, running, repeat } = await start();
    const input: Record<string, unknown> = {};
    Object.assign(input, { left: input, right: [input] });
    Object.defineProperty(input, 'broken', { enumerable: true, get: () => assert.fail('no value') });
    assert.equal(await repeat((signal) => a.rpc.invoke('slow', 'ask', input, { signal })), 'cancelled');
    assert.equal(running.length, 12);
  });

  it('no longer count once they are garbage collected @slow', async () => {
    const { a, running, repeat } = await start();
    const client = a.rpc.client(slow, { retry: { attempts: 1 } });
    const ask = (): Promise<unknown> => repeat((signal) => client.ask(long, { signal }), 1);
    for (let count = 0; count < 5; count += 1) await ask();
    assert.equal(await ask(), 'overloaded');
    running.length = 0;
    setFlagsFromString('--expose-gc');
    await eventually('the handlers are garbage', async () => {
      runInNewContext('gc()');
      return (await ask()) === 'cancelled';
    });
  });

  it('do not limit the one-way calls of a program', async () => {
    const { a, running, repeat } = await start();
    await repeat(() => a.rpc.client(slow).tell(long));
    assert.equal(running.length, 12);
  });

  it('do not limit one-way calls while logins exhaust the shared capacity', async () => {
    const { a, b, running, repeat } = await start();
    let count = 0;
    const ask = (signal: AbortSignal): Promise<unknown> =>
      a.rpc.invoke('slow', 'ask', long.repeat(2), { signal, headers: { 'scalebus-user': `u${count++}` } });
    await repeat(ask, 6);
    assert.equal(running.length, 5);
    for (const { rpc } of [a, b]) await repeat(() => rpc.client(slow).tell(long.repeat(2)), 1);
    assert.equal(running.length, 7);
  });

  it('leave a responder available for small requests, because it has the shared capacity of all logins', async () => {
    const { a, running, repeat } = await start();
    assert.equal(await repeat((signal) => a.bus.request('/slow', long, { signal }), 6), 'overloaded');
    const askOften = (signal: AbortSignal): Promise<unknown> =>
      Promise.allSettled(Array.from({ length: 300 }, (_, id) => a.bus.request('/slow', { id }, { signal })));
    await repeat(askOften, 1);
    assert.equal(running.length, 256);
  });
});
