import { deepEqual, equal, fail, ok, throws } from 'node:assert/strict';
import { OutsiderErrors } from '../../src/base/outsider-errors.ts';
import { mock } from 'node:test';
import * as fc from 'fast-check';
import { Caller } from '../../src/node/logins/caller.ts';
import { DeferredMessages } from '../../src/console/clients/deferred-messages.ts';
import { EventMessages } from '../../src/console/clients/event-messages.ts';
import { SocketConnection } from '../../src/console/clients/socket-connection.ts';
import { SocketFrame } from '../../src/console/clients/socket-frame.ts';
import type { ConsoleNode } from '../../src/console/console-node.ts';
import type { ConsoleRequest } from '../../src/console/http-message.ts';
import { readField } from '../../src/base/errors.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { textToBytes } from '../../src/base/text.ts';
import { TurnBudget } from '../../src/base/time/turn-budget.ts';
import { ClusterError, createLocalBus } from '../../src/index.ts';
import type { Access } from '../../src/cluster/access/api.ts';
import { tenantTurnsOf, turnDeliveriesMax } from '../../src/cluster/bus/tenant-turns.ts';
import { Simulator } from '../../src/testing/simulator.ts';
import { fuzzRuns } from '../fuzz-runs.ts';
import type { HeapReading } from '../../src/cluster/access/heap-guard.ts';
import { Usage } from '../../src/cluster/access/usage.ts';
import { UnreadBytes } from '../../src/io/transport/unread-bytes.ts';
import { sentToText } from './sent-text.ts';

const outsiderErrors = new OutsiderErrors(new Simulator({ seed: 1 }), silentLogger, false);

function open(unread = new UnreadBytes(Infinity)) {
  const clock = new Simulator({ seed: 1 });
  const bus = createLocalBus({ clock, random: clock.random });
  const sent: { type: string; count?: number; error?: { code: string } }[] = [];
  const login = { isValid: true, resources: 'ready' };
  const socket = {
    bufferedAmount: 0,
    end: '',
    written: (): void => undefined,
    send(text: string | Uint8Array, _options: object, written: () => void) {
      sent.push(JSON.parse(sentToText(text)));
      this.written = written;
    },
    ping: () => undefined,
    isPaused: false,
    pause: (): void => void (socket.isPaused = true),
    resume: (): void => void (socket.isPaused = false),
    close: (_code: number, reason: string): void => void (socket.end = reason),
    terminate: (): void => void (socket.end ||= 'terminated'),
  };
  const findCaller = async () =>
    login.isValid ? new Caller({ name: 'ann', mayChange: true }, {} as Access) : undefined;
  const limitBytes = 2 ** 28;
  let onCollected: ((reading: HeapReading) => void) | undefined;
  const watchHeap = (listener: typeof onCollected) => {
    onCollected = listener;
    return () => undefined;
  };
  const collect = (share: number): void => onCollected?.({ liveBytes: share * limitBytes, limitBytes });
  const parts = {
    node: {
      rpc: { outsiderErrors },
      name: 'n',
      bus,
      startup: { parts: () => [{ name: 'resources', state: login.resources }] },
    } as unknown as ConsoleNode,
    clock,
    operations: [],
    logger: silentLogger,
    usage: new Usage({ clock, readHeap: () => ({ liveBytes: 0, limitBytes }), watchHeap }),
    unsentBytes: unread,
    deferredMessages: new DeferredMessages(clock),
    eventMessages: new EventMessages(clock),
    loginBudget: new TurnBudget(clock, 100_000),
    streamItemBudget: new TurnBudget(clock, 65_536),
    patternBudget: new TurnBudget(clock, 9),
    audit: { record: () => undefined },
    droppedCounter: { add: () => undefined },
    guard: {
      findCaller,
      checkOrigin: () => undefined,
      checkTenant: () => undefined,
      watchLogin: () => () => undefined,
    },
  };
  const connection = new SocketConnection(
    parts,
    socket,
    { from: 'test', headers: {} } as ConsoleRequest,
    () => undefined,
  );
  const say = async (...messages: object[]) => {
    for (const message of messages) connection.onMessage(textToBytes(JSON.stringify(message)));
    await clock.runAsync(1);
  };
  return { clock, bus, sent, login, socket, say, collect, connection, deferredMessages: parts.deferredMessages, parts };
}

async function subscribed(unread?: UnreadBytes) {
  const opened = open(unread);
  await opened.say({ type: 'hello', id: 0 });
  await opened.say({ type: 'subscribe', id: 1, topic: '/a' });
  deepEqual(
    opened.sent.splice(0).map(({ type }) => type),
    ['result', 'result'],
  );
  return opened;
}

const longMessage = { type: 'publish', id: 2, topic: '/b/long', value: 'x'.repeat(70_000) };

describe('the connection of a WebSocket client', () => {
  it('starts a subscription with many alternatives before the next publish of its client', async () => {
    const { say, sent, socket } = await subscribed();
    const messages = ['b', 'c'].flatMap((name, at) => [
      { type: 'subscribe', id: 10 + at, topic: `/${name}/1,2,3/1,2,3` },
      { type: 'publish', id: 20 + at, topic: `/${name}/1/1`, value: 1 },
    ]);
    const said = say(...messages);
    equal(socket.isPaused, true, 'the second one waits for a later turn');
    await said;
    deepEqual([sent.filter(({ type }) => type === 'event').length, socket.isPaused], [2, false]);
  });

  it('keeps the messages of a busy tenant in their order, and out of the queue of long ones', async () => {
    const { bus, clock, connection, deferredMessages, parts, say, socket } = open();
    const caller = Object.assign((await parts.guard.findCaller()) ?? fail(), { tenant: 'acme' });
    parts.guard.findCaller = async () => caller;
    await say({ type: 'hello', id: 0 });
    const [values, added] = [[] as unknown[], mock.method(deferredMessages, 'add')];
    const useUp = (): void => tenantTurnsOf(clock).count('acme', turnDeliveriesMax);
    bus.subscribe('/$tenant/acme/b', ({ value }) => {
      values.push(value);
      useUp();
    });
    useUp();
    const said = say(...[1, 2, 3].map((id) => ({ type: 'publish', id, topic: '/b', value: id })));
    deepEqual([values, socket.isPaused], [[], true]);
    connection.onClosed();
    await said;
    deepEqual([values, added.mock.callCount()], [[1, 2, 3], 0]);
  });

  it('refuses requests while the open ones of its user are too large', async () => {
    const { bus, say, sent } = await subscribed();
    bus.respond('/silent', () => new Promise(() => undefined));
    const request = { type: 'request', topic: '/silent', value: 'x'.repeat(900_000) };
    for (let id = 2; id < 12; id += 1) await say({ ...request, id });
    deepEqual(
      sent.splice(0).map(({ error }) => error?.code),
      ['overloaded'],
    );
    await say({ type: 'cancel', id: 2 });
    await say({ ...request, id: 13 });
    deepEqual(sent, []);
  });

  it('accounts for the heap use of each short message that is buffered in its socket', async () => {
    const unread = new UnreadBytes(6000);
    const { bus, clock, socket } = await subscribed(unread);
    socket.bufferedAmount = 100;
    bus.publish('/a', 1);
    await clock.runAsync(1);
    socket.written();
    equal(unread.bytes, 100);
    for (let at = 0; at < 20; at += 1) bus.publish('/a', 1);
    await clock.runAsync(1);
    equal(socket.end, 'terminated');
  });

  it('is closed with a reason when the heap stays full', async () => {
    const { collect, sent, socket } = await subscribed();
    collect(0.96);
    deepEqual([sent.map(({ error }) => error?.code), socket.end], [['overloaded'], 'overloaded']);
  });

  it('defers its first message to a later event loop turn if others have used up this one', async () => {
    const [patient, hasty] = [open(), open()];
    for (const { parts } of [patient, hasty]) parts.loginBudget.take(100_000);
    const said = patient.say({ type: 'hello', id: 0 });
    ok(patient.parts.loginBudget.waitingCost > 0);
    await Promise.all([said, hasty.say({ type: 'hello', id: 0 }, { type: 'hello', id: 1 })]);
    deepEqual(
      [patient.sent, hasty.sent].map((sent) => sent.map(({ type }) => type)),
      [['result'], ['closed']],
    );
  });

  it('sends the ready items of many streams over several event loop turns, each stream in order', async () => {
    const { clock, sent, say, parts, socket } = await subscribed();
    const texts = ['a', 'b', 'c'].map((letter) => letter.repeat(20_000));
    async function* invokeStream(): AsyncIterable<string> {
      yield* await Promise.resolve(texts);
    }
    Object.assign(parts.node, { rpc: { outsiderErrors, instances: () => [], invokeStream } });
    const ids = [2, 3, 4, 5, 6, 7, 8, 9];
    const send = socket.send.bind(socket);
    const itemsOfTurns: number[] = [];
    let count = 0;
    const endTurn = (): void => {
      itemsOfTurns.push(count);
      count = 0;
    };
    socket.send = (text, options, written) => {
      if (text.length > 20_000 && (count += 1) === 1) clock.afterTurn(endTurn);
      send(text, options, written);
    };
    await say(...ids.map((id) => ({ type: 'stream', id, service: 's', method: 'm' })));
    ok(Math.max(...itemsOfTurns) <= 8, String(itemsOfTurns));
    for (const id of ids) {
      const items = sent.filter((one) => one.type === 'item' && readField(one, 'id') === id);
      deepEqual(
        items.map((one) => readField(one, 'value')),
        texts,
      );
    }
  });

  it('defers the message of a large event, and keeps the order', async () => {
    const { bus, sent, clock, connection } = await subscribed();
    const long = (): unknown[] => Array.from({ length: 30_000 }, () => 123_456_789);
    const values = [long(), 1, long(), long(), 2];
    for (const value of values) bus.publish('/a', value);
    deepEqual(sent, []);
    await clock.runAsync(1);
    const short = readField(sent[1], 'value');
    const expected = values.map((value) => ({ type: 'event', id: 1, value: Object.assign({}, short, { value }) }));
    deepEqual(sent.splice(0), expected);
    bus.publish('/a', long());
    connection.end(new ClusterError('stopped', 'the node stops'));
    await clock.runAsync(1);
    deepEqual(
      sent.map(({ type }) => type),
      ['gap', 'closed'],
    );
  });

  it('reports a gap for a large event while 16 MiB of others wait', async () => {
    const { bus, sent, clock } = await subscribed();
    for (const letter of 'abc') bus.publish('/a', letter.repeat(2 ** 23));
    equal(sent.length, 0);
    await clock.runAsync(1);
    deepEqual(
      sent.map(({ type, count }) => count ?? type),
      ['event', 'event', 1],
    );
  });

  it('sends a large event only to as many subscriptions of a client as fit into 16 MiB', async () => {
    const { bus, socket, clock, say, parts } = await subscribed();
    await say(...Array.from({ length: 29 }, (_, at) => ({ type: 'subscribe', id: at + 2, topic: '/a' })));
    const lengths: number[] = [];
    socket.send = ({ length }) => {
      lengths.push(length);
      socket.bufferedAmount += length;
    };
    const dropped = mock.method(parts.droppedCounter, 'add');
    bus.publish('/a', 'x'.repeat(2 ** 20));
    await clock.runAsync(1);
    deepEqual([lengths.length, lengths.filter((length) => length > 100).length], [30, 16]);
    equal(dropped.mock.callCount(), 14);
  });

  it('serializes a large local event once for all subscriptions, and again after a change', async () => {
    const { bus, sent, say } = await subscribed();
    await say({ type: 'subscribe', id: 2, topic: '/{name}' }, { type: 'subscribe', id: 3, topic: '/a' });
    sent.length = 0;
    let writings = 0;
    const value = { text: 'x'.repeat(70_000), toJSON: () => [value.text, (writings += 1)] };
    bus.publish('/a', value);
    bus.publish('/a', value);
    const values = sent.map((message) => readField(readField(message, 'value'), 'value'));
    deepEqual(
      values,
      [1, 1, 1, 2, 2, 2].map((count) => [value.text, count]),
    );
    const captured = sent.find((message) => readField(message, 'id') === 2);
    deepEqual(readField(readField(captured, 'value'), 'captures'), { name: 'a' });
  });

  it('also serializes an event of a few kilobytes once, and sends one without a value to each subscription', async () => {
    const { bus, sent, say } = await subscribed();
    await say({ type: 'subscribe', id: 2, topic: '/a' });
    sent.length = 0;
    let writings = 0;
    bus.publish('/a', { toJSON: () => ['x'.repeat(2000), (writings += 1)] });
    bus.publish('/a', undefined, { headers: { long: 'x'.repeat(2000) } });
    const events = sent.map((message) => readField(message, 'value'));
    deepEqual([writings, events[1], events[3]], [1, events[0], events[2]]);
  });

  it('serializes a small event once for all subscriptions without captures, and again after a change', async () => {
    const { bus, sent, say } = await subscribed();
    await say({ type: 'subscribe', id: 2, topic: '/a' }, { type: 'subscribe', id: 3, topic: '/{name}' });
    sent.length = 0;
    let writings = 0;
    const value = { toJSON: () => (writings += 1) };
    bus.publish('/a', value);
    bus.publish('/a', value);
    deepEqual(
      sent.map(
        (message) => `${String(readField(message, 'id'))}:${String(readField(readField(message, 'value'), 'value'))}`,
      ),
      ['1:1', '2:1', '3:2', '1:3', '2:3', '3:4'],
    );
  });

  it('validates a large message, and accepts values of the maximum depth', () => {
    const read = (value: string): SocketFrame => new SocketFrame(`{"type":"x","id":1,"value":${value}}`);
    const fields = Array.from({ length: 8000 }, (_, at) => `"f${at}":1`).join();
    throws(() => read(`{${fields},"__proto__":1}`).payload('value'), /refused/);
    const nested = (depth: number): string => `${'['.repeat(depth - 1)}{${fields}}${']'.repeat(depth - 1)}`;
    ok(read(nested(64)).payload('value'));
    throws(() => read(nested(65)).payload('value'), /deeper/);
  });

  it('is closed if the client does not log in', async () => {
    const [silent, early] = [open(), open()];
    await silent.clock.runAsync(10_001);
    await early.say({ type: 'subscribe', id: 1, topic: '/a' });
    deepEqual([silent.socket.end, early.socket.end, early.bus.subscriptions()], ['deadline-exceeded', 'protocol', []]);
  });

  it('ends with its subscriptions when the login ends or the client is gone', async () => {
    const [revoked, gone] = [await subscribed(), await subscribed()];
    revoked.login.isValid = false;
    await revoked.clock.runAsync(10_001);
    await gone.clock.runAsync(40_001);
    deepEqual([revoked.socket.end, gone.socket.end], ['unauthorized', 'deadline-exceeded']);
    deepEqual([...revoked.bus.subscriptions(), ...gone.bus.subscriptions()], []);
  });

  it('reports to a slow client how many events it has missed, and terminates one that reads no responses', async () => {
    const { socket, bus, sent, say } = await subscribed();
    socket.bufferedAmount = 2_000_000;
    for (let index = 0; index < 5000; index += 1) bus.publish('/a', index);
    socket.bufferedAmount = 0;
    socket.written();
    deepEqual(sent, [{ type: 'gap', id: 1, count: 5000 }]);
    socket.bufferedAmount = 20_000_000;
    await say({ type: 'publish', id: 2, topic: '/b' });
    equal(socket.end, 'terminated');
  });

  it('sends gaps to lagging clients when the shared buffer fills up, and then closes the one with the most', async () => {
    const unread = new UnreadBytes(2_000_000);
    const [good, slow, worst] = [await subscribed(unread), await subscribed(unread), await subscribed(unread)];
    const fallBehind = ({ socket, bus }: typeof good, bytes: number): void => {
      socket.bufferedAmount = bytes;
      bus.publish('/a', 1);
    };
    fallBehind(slow, 500_000);
    fallBehind(worst, 900_000);
    for (const { bus } of [good, slow, worst]) bus.publish('/a', 2);
    deepEqual([good.sent.length, slow.sent.length, worst.sent.length], [1, 1, 1]);
    worst.socket.bufferedAmount = 1_600_000;
    await worst.say({ type: 'publish', id: 2, topic: '/b' });
    deepEqual([good.socket.end, slow.socket.end, worst.socket.end, unread.bytes], ['', '', 'terminated', 500_512]);
    slow.socket.bufferedAmount = 100;
    slow.socket.written();
    deepEqual(slow.sent.at(-1), { type: 'gap', id: 1, count: 1 });
    slow.socket.bufferedAmount = 50;
    slow.socket.written();
    equal(unread.bytes, 50);
    slow.connection.onClosed();
    equal(unread.bytes, 0);
  });

  it('defers parsing a large message but keeps the order, even if the client closes meanwhile', async () => {
    for (const closes of [false, true]) {
      const { bus, socket, say, connection } = await subscribed();
      const topics: string[] = [];
      bus.subscribe('/b/*', ({ topic }) => void topics.push(topic));
      const said = say(longMessage, { type: 'publish', id: 3, topic: '/b/short' });
      deepEqual([topics, socket.isPaused], [[], true]);
      if (closes) connection.onClosed();
      await said;
      deepEqual([topics, socket.isPaused], [['/b/long', '/b/short'], closes]);
      equal(bus.subscriptions().length, closes ? 1 : 2);
    }
  });

  it('drops a queued large message when the login ends', async () => {
    const { bus, say, connection } = await subscribed();
    const topics: string[] = [];
    bus.subscribe('/b/*', ({ topic }) => void topics.push(topic));
    const said = say(longMessage);
    connection.end(new ClusterError('unauthorized', 'the login has ended'));
    await said;
    deepEqual(topics, []);
  });

  it('ends when its user has more than 256 MiB queued, which leaves capacity for others and is released later', async () => {
    const { socket, connection, clock, deferredMessages } = await subscribed();
    const mebibyte = new Uint8Array(2 ** 20);
    // Each also counts 4 KiB.
    for (let count = 0; count < 255; count += 1) connection.onMessage(mebibyte);
    equal(socket.end, '');
    connection.onMessage(mebibyte);
    equal(socket.end, 'overloaded');
    const read: string[] = [];
    const note = (user: string) => (): void => void read.push(user);
    deferredMessages.add('bob', 2 ** 21, note('bob'));
    await clock.runAsync(1);
    deferredMessages.add('ann', 2 ** 27, note('ann'));
    await clock.runAsync(1);
    deepEqual(read, ['bob', 'ann']);
  });

  it('lets a client try again while the accounts are loading', async () => {
    const { login, socket, say } = open();
    Object.assign(login, { isValid: false, resources: 'starting' });
    await say({ type: 'hello', id: 0 });
    equal(socket.end, 'unavailable');
  });

  it('reports errors and events that JSON cannot express', async () => {
    const { bus, sent, say } = await subscribed();
    const details: unknown[] = [];
    details.push(details);
    bus.respond('/b', () => {
      throw new ClusterError('conflict', 'taken', { details });
    });
    await say({ type: 'request', id: 2, topic: '/b' });
    bus.publish('/a', details);
    deepEqual(
      sent.map(({ type }) => type),
      ['error', 'gap'],
    );
  });

  it('names its user in the requests that a history records, and in no others', async () => {
    const { bus, say } = await subscribed();
    const users: unknown[] = [];
    bus.respond('/**', ({ headers }) => users.push(headers['scalebus-user']));
    for (const [id, topic] of ['/alarm/hot/b1/clear', '/device/boiler/b1/command/fan', '/b'].entries()) {
      await say({ type: 'request', id: id + 2, topic, headers: { 'scalebus-user': 'root' } });
    }
    deepEqual(users, ['ann', 'ann', undefined]);
  });

  it('keeps the digits of a long integer', () => {
    const frame = new SocketFrame('{"type":"publish","id":1,"value":[1874512345678901249,17,1000000000000000000]}');
    deepEqual(frame.payload('value'), ['1874512345678901249', 17, 1e18]);
  });

  it('refuses an option that would have no effect, but neither null nor a field of the client', async () => {
    const { sent, say } = await subscribed();
    await say({ type: 'subscribe', id: 2, topic: '/b', group: 'workers' });
    await say({ type: 'publish', id: 3, topic: '/b', ttlMs: 5 });
    await say({ type: 'call', id: 4, service: 's', method: 'm', headers: { role: 'admin' } });
    await say({ type: 'subscribe', id: 5, topic: '/b', group: null, sentAt: 5 });
    deepEqual(
      sent.map(({ error }) => error?.code),
      ['invalid-options', 'invalid-options', 'invalid-options', undefined],
    );
  });

  it('propagates the trace of a call', async () => {
    const { parts, say } = await subscribed();
    const seen: unknown[] = [];
    const invoke = async (...given: { headers?: object }[]) => seen.push(given[3]?.headers);
    Object.assign(parts.node, { rpc: { outsiderErrors, instances: () => [], invoke } });
    const traceparent = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`;
    await say({ type: 'call', id: 2, service: 's', method: 'm', headers: { traceparent } });
    deepEqual(seen, [{ traceparent, 'scalebus-user': 'ann' }]);
  });

  it('limits subscriptions', async () => {
    const { bus, sent, say } = await subscribed();
    await say(...Array.from({ length: 1000 }, (_, index) => ({ type: 'subscribe', id: index + 2, topic: '/b' })));
    deepEqual([bus.subscriptions().length, sent.flatMap(({ error }) => error?.code ?? [])], [1000, ['overloaded']]);
  });

  it('responds to arbitrary fields with a result or a client error @slow', async () => {
    const { sent, say } = await subscribed();
    const field = fc.oneof(fc.constant('/b'), fc.jsonValue());
    const fields = fc.dictionary(fc.constantFrom('topic', 'value', 'headers', 'key', 'timeoutMs'), field);
    await fc.assert(
      fc.property(fc.constantFrom('publish', 'subscribe', 'request', 'other'), fields, async (type, rest) => {
        await say({ type, id: 2, ...rest });
        const last = sent.splice(0).at(-1);
        ok(
          last?.type === 'result' || (last?.type === 'error' && last.error?.code !== 'internal'),
          JSON.stringify(last),
        );
        await say({ type: 'cancel', id: 2 });
      }),
      fuzzRuns(500),
    );
  });
});
