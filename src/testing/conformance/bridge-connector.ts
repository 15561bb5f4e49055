import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { readField } from '../../base/errors.ts';
import type { ClusterNode } from '../../node/cluster-node.ts';
import type { BridgeInfo } from '../../features/bridges/api.ts';
import type { TestRunner, Waiter } from './suite.ts';

/** A node that has the connector, and an empty destination on a real server. */
export interface BridgeEndFixture {
  readonly node: ClusterNode;
  /** `rest()` lets a short time pass between two polls. */
  readonly waiter: Pick<Waiter, 'rest'>;
  /**
   * The fields of a bridge that forwards `/out/**`. Its `server` includes a port. If the fixture has `put`, the bridge
   * also has a subscription that publishes on `/in`.
   */
  readonly fields: { readonly server: string } & Readonly<Record<string, unknown>>;
  /** Returns what the server has received, in order. The values are `{ n: number, text: string }`. */
  stored(): Promise<readonly { readonly id: string; readonly value: unknown }[]>;
  /** A value that the server always rejects. */
  readonly refused: unknown;
  /** Fields with a login that the server does not accept. */
  readonly wrongLogin: Readonly<Record<string, unknown>>;
  /** Makes the server hang with open connections, or continue. */
  hang(isHanging: boolean): void;
  /**
   * Required for the ability `fails`. Makes the server fail each request that contains `text`, with an error that names
   * no cause. `undefined` ends that.
   */
  fail?(text: string | undefined): void;
  /** Writes values for the subscription. */
  put?(values: readonly unknown[]): Promise<void>;
  close(): Promise<void>;
}

const bridge = 'checked';
const keyCount = 7;
const pollsMax = 3000;

/** Tests that every connector (`BridgeEnd`) over TCP must pass, inside a running bridge. */
export function checkBridgeEnd(
  runner: TestRunner,
  name: string,
  make: () => Promise<BridgeEndFixture>,
  abilities: { readonly receives?: boolean; readonly fails?: boolean } = {},
): void {
  const check = (title: string, body: (fixture: BridgeEndFixture) => Promise<void>): void =>
    runner.it(title, async () => {
      const fixture = await make();
      try {
        await body(fixture);
      } finally {
        fixture.hang(false);
        await fixture.close();
      }
    });
  runner.describe(`${name} as end of a bridge`, () => {
    check('sends each value with its id, in the order of its key', sendsInOrder);
    check('gives up only the message that the server refuses', refusesOne);
    check('keeps all messages while the login is wrong', waitsForLogin);
    check('confirms nothing while the server hangs, and loses nothing', survivesHang);
    check('leaves a server that never answers, and closes its sockets', leavesSilentServer);
    if (abilities.fails === true) {
      check('gives up a message that fails while others pass', findsBadMessage);
      check('gives up nothing while the server refuses everything', waitsForServer);
    }
    if (abilities.receives === true) check('receives in order, and continues after a stop', receives);
  });
}

async function sendsInOrder(fixture: BridgeEndFixture): Promise<void> {
  await fixture.node.bridges.start(bridge, fixture.fields);
  await send(fixture, 0, 1500);
  await expectStored(fixture, 1500);
}

async function refusesOne(fixture: BridgeEndFixture): Promise<void> {
  const { bridges } = fixture.node;
  await bridges.start(bridge, fixture.fields);
  await bridges.pause(bridge);
  await send(fixture, 0, 21);
  await bridges.send(bridge, '/out/0', fixture.refused);
  await send(fixture, 21, 42);
  await bridges.resume(bridge);
  await expectStored(fixture, 42);
  await send(fixture, 42, 84);
  await expectStored(fixture, 84);
  await until(fixture, ({ counters: { dropped } }) => dropped.refused + dropped['too-large'] === 1);
}

async function findsBadMessage(fixture: BridgeEndFixture): Promise<void> {
  const { bridges } = fixture.node;
  // The server fails every request that contains this arbitrary word.
  fixture.fail?.('puzzle');
  await bridges.start(bridge, fixture.fields);
  await Promise.all([bridges.send(bridge, '/out/0', { n: -1, text: 'puzzle' }), send(fixture, 0, 21)]);
  // A failing message is only dropped if others succeed after its failure, so wait for the failure before sending more.
  await until(fixture, (info) => hasError(info) || info.counters.dropped.refused === 1);
  await send(fixture, 21, 42);
  await expectStored(fixture, 42);
  // `taken` counts all messages that the bridge accepted: 42 good ones and the bad one.
  await until(fixture, ({ counters }) => counters.dropped.refused === 1 && counters.taken === 43);
}

async function waitsForServer(fixture: BridgeEndFixture): Promise<void> {
  // Every request contains the empty string, so all of them fail.
  fixture.fail?.('');
  await fixture.node.bridges.start(bridge, { ...fixture.fields, retry: { attempts: 1, backoff: '10ms' } });
  await send(fixture, 0, 42);
  await until(fixture, (info) => hasError(info) && (info.parts[0]?.servers[0]?.failures ?? 0) > 0);
  fixture.fail?.(undefined);
  await expectStored(fixture, 42);
}

async function waitsForLogin(fixture: BridgeEndFixture): Promise<void> {
  await fixture.node.bridges.start(bridge, { ...fixture.fields, ...fixture.wrongLogin });
  await send(fixture, 0, 10);
  const { counters } = await until(fixture, hasError);
  assert.equal(counters.waiting + counters.inFlight, 10);
  await fixture.node.bridges.start(bridge, fixture.fields);
  await expectStored(fixture, 10);
}

async function survivesHang(fixture: BridgeEndFixture): Promise<void> {
  await fixture.node.bridges.start(bridge, { ...fixture.fields, send_timeout: '1s' });
  await send(fixture, 0, 10);
  await expectStored(fixture, 10);
  fixture.hang(true);
  await send(fixture, 10, 20);
  assert.equal((await until(fixture, hasError)).counters.delivered, 10);
  fixture.hang(false);
  await expectStored(fixture, 20);
}

async function leavesSilentServer(fixture: BridgeEndFixture): Promise<void> {
  const { node, fields } = fixture;
  const sockets: Socket[] = [];
  const silent = createServer((socket) => void sockets.push(socket.resume().on('error', () => socket.destroy())));
  await once(silent.listen(0, '127.0.0.1'), 'listening');
  try {
    const server = fields.server.replace(/[^/@]+:\d+(?=\/|$)/, `127.0.0.1:${(silent.address() as AddressInfo).port}`);
    await node.bridges.start(bridge, {
      ...fields,
      server,
      backup_server: fields.server,
      connect_timeout: '1s',
      send_timeout: '1s',
    });
    await send(fixture, 0, 10);
    await expectStored(fixture, 10);
    await node.bridges.pause(bridge);
    await until(fixture, () => sockets.length > 0 && sockets.every((socket) => socket.destroyed));
  } finally {
    silent.close();
    for (const socket of sockets) socket.destroy();
  }
}

async function receives(fixture: BridgeEndFixture): Promise<void> {
  const { node, fields } = fixture;
  const received = new Map<unknown, unknown>();
  let count = 0;
  node.bus.subscribe('/in', ({ value }) => {
    count += 1;
    received.set(readField(value, 'n'), value);
  });
  for (const end of [1500, 3000]) {
    await fixture.put?.(valuesOf(end - 1500, end));
    await node.bridges.start(bridge, fields);
    await until(fixture, () => received.size === end);
    await node.bridges.stop(bridge);
  }
  assert.deepEqual([...received.values()], valuesOf(0, 3000));
  // If the second start had received the first 1500 messages again, there would be 4500.
  assert.ok(count < 4500, 'the first messages were never acknowledged');
}

/** Creates test values. Their text has characters that break a connector with faulty escaping or encoding. */
function valuesOf(start: number, end: number): { n: number; text: string }[] {
  return Array.from({ length: end - start }, (_, at) => ({ n: start + at, text: `锅炉 🔥 '); "?" $1 \\' \n,=` }));
}

async function send({ node }: BridgeEndFixture, start: number, end: number): Promise<void> {
  await Promise.all(
    valuesOf(start, end).map((value) =>
      node.bridges.send(bridge, `/out/${value.n % keyCount}`, value, { id: `id-${value.n}` }),
    ),
  );
}

async function expectStored(fixture: BridgeEndFixture, count: number): Promise<void> {
  await until(fixture, ({ counters }) => counters.delivered === count);
  const stored = new Map((await fixture.stored()).map(({ id, value }) => [id, value]));
  assert.deepEqual(sortByKey([...stored]), sortByKey(valuesOf(0, count).map((value) => [`id-${value.n}`, value])));
}

/**
 * Groups entries by their topic. The sort is stable, so comparing the results checks only the order within each topic.
 */
function sortByKey(entries: [string, unknown][]): unknown[] {
  return entries.toSorted(
    ([, one], [, other]) => (Number(readField(one, 'n')) % keyCount) - (Number(readField(other, 'n')) % keyCount),
  );
}

function hasError({ parts }: BridgeInfo): boolean {
  return parts[0]?.servers[0]?.error !== undefined;
}

async function until(
  { node, waiter }: BridgeEndFixture,
  condition: (info: BridgeInfo) => boolean,
): Promise<BridgeInfo> {
  for (let polls = 0; ; polls += 1) {
    const info = await node.bridges.info(bridge);
    if (condition(info)) return info;
    assert.ok(polls < pollsMax, `never true: ${String(condition)} for ${JSON.stringify(info)}`);
    await waiter.rest();
  }
}
