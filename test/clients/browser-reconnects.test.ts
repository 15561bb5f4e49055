import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import type { BrowserClient, WebSocketLike } from '../../src/clients/browser/client-types.ts';
import { connect } from '../../src/clients/browser/connect.ts';
import { readField } from '../../src/base/errors.ts';

/** A console that the test plays. The timers of the client run only when the test says so. */
async function start(): Promise<{
  client: BrowserClient;
  node: { answer: 'admit' | 'refuse' | 'down'; sent: unknown[]; send(message: object): void; cut(): void };
  endPause: () => Promise<number>;
}> {
  const timers = new Map<object, readonly [() => void, number]>();
  mock.method(globalThis, 'setTimeout', (run: () => void, delayMs: number) => {
    const timer = {};
    timers.set(timer, [run, delayMs]);
    return timer;
  });
  const clear = clearTimeout;
  mock.method(globalThis, 'clearTimeout', (timer: NodeJS.Timeout) => timers.delete(timer) || clear(timer));
  let listeners = new Map<string, (event: unknown) => void>();
  const node: Awaited<ReturnType<typeof start>>['node'] = {
    answer: 'admit',
    sent: [],
    send: (message) => listeners.get('message')?.({ data: JSON.stringify(message) }),
    cut: () => listeners.get('close')?.({}),
  };
  class Socket implements WebSocketLike {
    readonly bufferedAmount = 0;
    constructor() {
      listeners = new Map();
      queueMicrotask(() => listeners.get(node.answer === 'down' ? 'error' : 'open')?.({}));
    }
    addEventListener(type: string, listener: (event: unknown) => void): void {
      listeners.set(type, listener);
    }
    send(text: string): void {
      const type = readField(JSON.parse(text), 'type');
      node.sent.push(type);
      if (type !== 'hello') return;
      const error = { code: 'unauthorized', message: 'no login' };
      node.send(node.answer === 'admit' ? { type: 'result', id: 0 } : { type: 'closed', error });
    }
    close(): void {}
  }
  const endPause = async (): Promise<number> => {
    const [[run, delayMs] = assert.fail('the client does not wait')] = timers.values();
    timers.clear();
    run();
    await setImmediate();
    return delayMs;
  };
  return { client: await connect('http://127.0.0.1', { WebSocket: Socket, onState: () => undefined }), node, endPause };
}

describe('a browser client', () => {
  afterEach(() => mock.restoreAll());

  it('retries with a backoff of up to 10 seconds, and resets it after a success', async () => {
    const { client, node, endPause } = await start();
    node.answer = 'down';
    node.cut();
    for (const fullMs of [250, 500, 1000, 2000, 4000, 8000, ...Array.from({ length: 100 }, () => 10_000)]) {
      const pauseMs = await endPause();
      assert.ok(pauseMs >= fullMs / 2 && pauseMs <= fullMs, `${pauseMs} of ${fullMs} ms`);
    }
    node.answer = 'admit';
    await endPause();
    assert.equal(client.state, 'connected');
    node.cut();
    assert.ok((await endPause()) <= 250);
  });

  it('refuses calls and events without a connection, and does not send them later', async () => {
    const { client, node, endPause } = await start();
    node.cut();
    for (const tried of [() => client.publish('/a', 1), () => client.call('shop', 'price')]) {
      await assert.rejects(tried, { code: 'unavailable', ran: false });
    }
    await endPause();
    assert.deepEqual(node.sent, ['hello', 'hello']);
  });

  it('stops reconnecting when its login is refused', async () => {
    const { client, node, endPause } = await start();
    node.answer = 'refuse';
    node.cut();
    await endPause();
    assert.equal(client.state, 'closed');
    await assert.rejects(endPause(), /does not wait/);
  });

  it('learns how many events the node has dropped for it', async () => {
    const { client, node } = await start();
    const gaps: unknown[] = [];
    client.subscribe('/a', () => undefined, { onGap: (count) => void gaps.push(count) });
    node.send({ type: 'result', id: 1 });
    node.send({ type: 'gap', id: 1, count: 7 });
    assert.deepEqual(gaps, [7]);
  });
});
