import assert from 'node:assert/strict';
import { OutsiderErrors } from '../../src/base/outsider-errors.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { Usage } from '../../src/cluster/access/usage.ts';
import type { ConsoleResponse } from '../../src/console/http-message.ts';
import { openConsole } from '../../src/console/open-console.ts';
import { bytesToBase64 } from '../../src/base/base64.ts';
import { CancelSource } from '../../src/base/cancel.ts';
import { textToBytes } from '../../src/base/text.ts';
import { createEdgeQuotas } from '../../src/features/edge/limits/edge-quotas.ts';
import { ServedCalls } from '../../src/features/edge/served-calls.ts';
import { usageOf } from '../../src/host/node-usage.ts';
import { createMsgpackCodec } from '../../src/io/codec/msgpack-codec.ts';
import { nodeWires } from '../../src/node/operations.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { Simulator } from '../../src/testing/simulator.ts';

const mebibyte = 2 ** 20;
const readHeap = () => ({ liveBytes: 0, limitBytes: 256 * mebibyte });
const long = { topic: '/silent', value: 'x'.repeat(900_000), timeoutMs: 300_000 };
const dense = { ...long, value: Array.from({ length: 60_000 }, () => ({})) };
const relayed = {
  service: nodeWires.request.service.name,
  method: nodeWires.request.name,
  input: bytesToBase64(createMsgpackCodec().encode(dense)),
};

async function start(ownHeap?: typeof readHeap) {
  const cluster = new SimCluster(1, ['a']);
  if (ownHeap !== undefined) cluster.readHeap = ownHeap;
  const node = await cluster.start('a');
  // A simulated node has no heap.
  const usage = new Usage({ clock: cluster.simulator, readHeap });
  usageOf(node).openRequest = (payer, bytes) => usage.openRequest(payer, bytes);
  node.bus.respond('/silent', () => new Promise(() => undefined));
  const { app } = await openConsole(node, { authenticate: () => ({ name: user.name, mayChange: true }) });
  const user = { name: 'ann' };
  /** Gives nothing while the request waits. */
  const send = async (path: string, body?: object, gone = new CancelSource()): Promise<ConsoleResponse | undefined> => {
    let answer: ConsoleResponse | undefined;
    const request = {
      method: body === undefined ? 'GET' : 'POST',
      path: `/api/${path}`,
      query: new URLSearchParams(),
      headers: { host: 'localhost', 'content-type': 'application/json' },
      from: '127.0.0.1',
      isSecure: false,
      body: textToBytes(body === undefined ? '' : JSON.stringify(body)),
      gone,
    };
    void app.respond(request).then((given) => (answer = given));
    await cluster.pass(10);
    return answer;
  };
  return { cluster, node, send, user };
}

const statusOf = (answer: ConsoleResponse | undefined): number | undefined =>
  answer && ('run' in answer ? 200 : answer.status);

describe('the open requests of a login', function suite() {
  this.timeout(60_000);
  const cases = [
    ['long texts', 'request', long],
    ['many objects', 'request', dense],
    ['live answers', 'request-all', long],
    ['relayed calls', 'relay', relayed],
  ] as const;
  for (const [name, path, body] of cases) {
    it(`are limited at the HTTP API until they end: ${name}`, async () => {
      const { cluster, send, user } = await start();
      const gone = new CancelSource();
      let last: ConsoleResponse | undefined;
      for (let count = 0; count < 12 && statusOf(last) !== 429; count += 1) last = await send(path, body, gone);
      assert.equal(statusOf(last), 429);
      assert.match(JSON.stringify(last), /ann must wait for answers/);
      assert.equal(statusOf(await send('members')), 200);
      user.name = 'ben';
      assert.equal(statusOf(await send('publish', { topic: '/a', value: 1 })), 200);
      user.name = 'ann';
      gone.cancel();
      await cluster.pass(path === 'relay' ? 301_000 : 10);
      assert.equal(statusOf(await send('publish', { topic: '/a', value: long.value })), 200);
    });
  }

  it('are limited for the calls of an edge', async () => {
    const codes: string[] = [];
    const answers: (() => void)[] = [];
    const calls = new ServedCalls({
      rpc: {
        invoke: () => new Promise<void>((resolve) => void answers.push(resolve)),
        invokeStream: () => assert.fail('no stream'),
        outsiderErrors: new OutsiderErrors(new Simulator({ seed: 1 }), silentLogger, false),
      },
      isAllowed: () => true,
      isForEdge: true,
      quotas: createEdgeQuotas(new Usage({ clock: new Simulator({ seed: 1 }), readHeap }), {
        owner: 'hall',
        quotas: {},
      }),
      send: (message) => void codes.push('code' in message ? message.code : message.kind),
    });
    const call = { kind: 'call', service: 's', method: 'm', headers: {}, timeoutMs: 1000, credit: 0 } as const;
    const serve = (id: number): Promise<void> => calls.serve({ ...call, id, input: 'x'.repeat(8_000_000) });
    const open = [serve(1), serve(2), serve(3)];
    for (const answer of answers) answer();
    await Promise.all(open);
    void serve(4);
    assert.deepEqual([codes, answers.length], [['overloaded', 'answer', 'answer'], 3]);
  });

  it('count towards the heap guard, which still admits small ones', () => {
    const usage = new Usage({ clock: new Simulator({ seed: 1 }), readHeap });
    const ann = { owner: 'ann', quotas: {} };
    usage.open(ann).add('filters', 1, 170 * mebibyte);
    const close = usage.openRequest(ann, 20 * mebibyte);
    assert.equal(usage.findRefusal(ann, 'filters')?.limit, 'heap');
    assert.throws(() => usage.openRequest(ann, mebibyte), /near its heap limit/);
    usage.openRequest({ owner: 'operator', quotas: {} }, 10_000);
    close();
    assert.equal(usage.findRefusal(ann, 'filters'), undefined);
  });
});

describe('the devices that a login registers', () => {
  it('count towards the heap guard, which still allows updating a registered one', async () => {
    const { cluster, node, send } = await start(() => ({ liveBytes: mebibyte, limitBytes: mebibyte }));
    await cluster.settle(node.devices.put('meter/first'), 10_000);
    const statuses: (number | undefined)[] = [];
    for (let at = 0; at < 25; at += 1) statuses.push(statusOf(await send('devices/put', { device: `meter/m${at}` })));
    assert.deepEqual([...new Set(statuses)], [200, 429]);
    assert.equal(statusOf(await send('devices/put', { device: 'meter/first', entry: { disabled: true } })), 200);
  });

  it('count until they are removed, and for as long as their tombstones remain', async () => {
    const { cluster, node, send } = await start(() => ({ liveBytes: mebibyte, limitBytes: mebibyte }));
    const names = Array.from({ length: 18 }, (_, at) => `meter/m${at}`);
    await cluster.settle(node.devices.put('meter/first'), 10_000);
    for (const device of names) await send('devices/put', { device });
    const isShort = (): boolean => usageOf(node).isShortOfHeap('ann');
    assert.equal(isShort(), true);
    await cluster.pass(61_000);
    assert.equal(isShort(), true);
    const { leftoverDevices: left } = usageOf(node);
    const afterDays = (days: number): number => {
      left.sweep(node.parts.clock.now() + days * 86_400_000);
      return left.bytesOf('ann') / 1024;
    };
    assert.deepEqual([afterDays(8), afterDays(16)], [18, 18]);
    for (const device of names.slice(1)) await cluster.settle(node.devices.remove(device));
    assert.deepEqual([afterDays(16), afterDays(24), afterDays(32)], [18, 18, 1]);
  });
});
