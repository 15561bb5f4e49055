import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import type { DeviceSession, DeviceSessionOptions } from '../../../../src/features/devices/api/device-session.ts';
import { defineDeviceProtocol } from '../../../../src/features/devices/gateway/define-device-protocol.ts';
import { startListener } from '../../../../src/features/devices/listeners/start-listener.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';
import { settleLoading } from '../../../settle-loading.ts';
import { collect } from '../directory/fleet-fixture.ts';
import { acme, join, put, startBrokers } from '../network/listeners/fleet-site.ts';
import { Site } from '../network/listeners/site.ts';

const upTo = (length: number): number[] => Array.from({ length }, (_, index) => index);

function connect(site: SimCluster, name: string, options?: DeviceSessionOptions, node = 'a'): Promise<DeviceSession> {
  const [product = '', id = ''] = name.split('/');
  return site.settle(site.node(node).devices.connect(product, id, options));
}

async function reasonOf(site: SimCluster, session: DeviceSession): Promise<string> {
  return (await site.settle(session.closed)).reason;
}

describe('a session of a program', () => {
  it('is online while it is open, and publishes copies of its reports and events', async () => {
    const site = await Site.open('b');
    const events: unknown[] = [];
    site.node('a').bus.subscribe('/device/p/d/message/event/*', ({ value }) => void events.push(value));
    const session = await connect(site, 'p/d', {}, 'b');
    assert.equal(await site.state('p/d'), 'online');
    const values = { celsius: 20, absent: undefined };
    const timeMs = site.simulator.wallMs() - 5000;
    const sent = [session.report(values), session.event('opened', 3, { time: new Date(timeMs) })];
    values.celsius = 99;
    await site.settle(Promise.all([...sent, session[Symbol.asyncDispose]()]));
    assert.deepEqual([await reasonOf(site, session), await site.state('p/d')], ['left', 'offline']);
    assert.deepEqual(site.reports, ['d {"celsius":20}']);
    assert.deepEqual(events, [{ product: 'p', device: 'd', timeMs, event: 'opened', data: 3 }]);
    assert.deepEqual((await site.settle(site.node('a').devices.read('p/d'))).properties, { celsius: 20 });
    await assert.rejects(session.report({}), { code: 'unavailable' });
  });

  it('refuses what its product or the bus cannot take, and goes on', async () => {
    const site = await Site.open();
    await site.deploy('{ kind: product, name: p, ifInvalid: refuse, properties: { n: { type: number, max: 9 } } }');
    const session = await connect(site, 'p/d');
    await assert.rejects(site.settle(session.report({ n: 10 })), { code: 'invalid-value', message: /maximum/ });
    await assert.rejects(session.report({ n: () => 1 }), { code: 'invalid-value' });
    await assert.rejects(session.report([] as never), { code: 'invalid-value' });
    await assert.rejects(session.report({}, { tiem: 1 } as never), { code: 'invalid-options', message: /time/ });
    await site.settle(session.report({ n: '9' }));
    assert.deepEqual(site.reports, ['d {"n":9}']);
  });

  it('carries out commands, also queued ones and desired values, only after connect has resolved', async () => {
    const site = await Site.open('b');
    const { devices } = site.node('a');
    await put(site, 'p/d');
    await site.settle(devices.command('p/d', 'echo', 'queued', { ifOffline: 'keep' }));
    await site.load(devices.want('p/d', { limit: 16 }));
    const got: unknown[] = [];
    const aborted = Promise.withResolvers<void>();
    const commands: DeviceSessionOptions['commands'] = {
      echo: (input, { device }) => {
        got.push([input, device, session.device]);
        return input;
      },
      write: (input) => session.report(input as Record<string, unknown>),
      fail: () => Promise.reject(new Error('no such fan')),
      hang: (_, { signal }) => new Promise(() => signal.addEventListener('abort', () => aborted.resolve())),
    };
    const opening = site.node('b').devices.connect('p', 'd', { commands });
    let session: DeviceSession = undefined as never;
    await site.settle(opening.then((opened) => (session = opened)));
    await site.pass(10_000);
    assert.deepEqual(got, [['queued', 'p/d', 'p/d']]);
    assert.equal((await site.settle(devices.get('p/d'))).wanted?.state, 'in-sync');
    assert.deepEqual(readField(await site.load(session.request('wanted')), 'values'), { limit: 16 });
    const outcomeOf = async (name: string): Promise<unknown> => (await site.command('p/d', name, 7))();
    assert.equal(await outcomeOf('echo'), 7);
    assert.match(String(await outcomeOf('fail')), /^refused.*no such fan/);
    assert.match(String(await outcomeOf('toString')), /^invalid/);
    assert.match(String(await outcomeOf('hang')), /^no-answer/);
    await site.settle(aborted.promise);
  });

  it('does not take the failure of a handler for a refusal if the socket has closed', async () => {
    const site = await Site.open();
    const broken = Promise.withResolvers<never>();
    const session = await connect(site, 'p/d', { commands: { set: () => broken.promise } });
    const result = await site.command('p/d', 'set');
    broken.reject(new Error('the socket has closed'));
    void session.close('lost');
    assert.match(String(await result()), /^unknown-answer/);
  });

  for (const node of ['a', 'b']) {
    it(`is taken over by a session or an MQTT client at node ${node}, and takes over from both`, async () => {
      const site = await Site.open('b');
      await startBrokers(site, { insecure: true }, ['a', 'b']);
      const first = await connect(site, 'p/d');
      const child = await site.settle(first.connect('c', '1'));
      await site.pass(3000);
      const second = await connect(site, 'p/d', {}, node);
      assert.deepEqual([await reasonOf(site, first), await reasonOf(site, child)], ['taken-over', 'taken-over']);
      await site.settle(first.close());
      await site.settle(second.report({ n: 1 }));
      assert.deepEqual([await site.state('p/d'), await site.state('c/1')], ['online', 'offline']);
      const client = await join(site, undefined, ['p/d/command/+']);
      assert.equal(await reasonOf(site, second), 'taken-over');
      await connect(site, 'p/d', { commands: { who: () => 'third' } }, node);
      await site.pass(3000);
      assert.deepEqual([client.state, await (await site.command('p/d', 'who'))()], ['away', 'third']);
    });
  }

  it('ends when its device is kicked, removed, disabled or given a new secret', async () => {
    const site = await Site.open('b');
    const { devices } = site.node('a');
    const changes: ((name: string) => Promise<unknown>)[] = [
      (name) => devices.kick(name),
      (name) => devices.remove(name),
      (name) => devices.put(name, { secrets: { password: 'another secret' } }),
      (name) => devices.put(name, { disabled: true }),
    ];
    for (const [index, change] of changes.entries()) {
      const session = await connect(site, `p/${index}`, {}, 'b');
      await site.pass(3000);
      await site.load(change(session.device));
      assert.equal(await reasonOf(site, session), 'kicked');
    }
    for (const name of ['p/2', 'p/3']) await assert.rejects(connect(site, name), { code: 'unauthorized' });
  });

  it('checks a login with the directory, limits guesses, and publishes no secret', async () => {
    const site = await Site.open();
    await put(site, 'p/d', { secrets: { password: 'the password', accessToken: 'the access token' } });
    for (const login of [{}, { secret: undefined }, { secret: 'the access token' }, { verify: () => false }]) {
      await assert.rejects(connect(site, 'p/d', { login }), { code: 'unauthorized' });
    }
    await assert.rejects(connect(site, 'p/unknown', { login: { secret: 'any' } }), { code: 'unauthorized' });
    await connect(site, 'p/d', { login: { token: 'the access token' } });
    const session = await connect(site, 'p/d', { login: { secret: 'the password' } });
    await site.settle(session.report({ n: 1, echo: 'the password' }));
    const guesses = upTo(40).map((n) => ({ login: { secret: `guess ${n}` }, remote: '10.0.0.1:1' }));
    const codes: unknown[] = [];
    for (const guess of guesses) codes.push(await connect(site, 'p/d', guess).catch((error) => error.code));
    assert.deepEqual([...new Set(codes)], ['unauthorized', 'unavailable']);
    await site.settle(session.report({ n: 2 }));
    assert.deepEqual(site.reports, ['d {"n":1}', 'd {"n":2}']);
  });

  it('does not repeat a secret of the wrong type', async () => {
    const site = await Site.open();
    for (const login of [{ secret: 483_920 }, { token: 483_920 }, '483920']) {
      await assert.rejects(connect(site, 'p/d', { login } as never), { code: 'invalid-options', message: /^\D*$/ });
    }
  });

  it('carries children, which the directory must confirm after a login with a secret', async () => {
    const site = await Site.open();
    await put(site, 'hub/h', { secrets: { password: 'the password' } });
    for (const id of ['1', '2', '3']) await put(site, `c/${id}`, { parent: 'hub/h' });
    const hub = await connect(site, 'hub/h', { login: { secret: 'the password' } });
    await assert.rejects(site.settle(hub.connect('c', 'foreign')), { code: 'unauthorized' });
    const open = (id: string): Promise<DeviceSession> =>
      site.settle(hub.connect('c', id, { commands: { who: (_, context) => context.id } }));
    const [one, two, three] = [await open('1'), await open('2'), await open('3')];
    await site.settle(one.report({ n: 1 }));
    assert.equal(await (await site.command('c/2', 'who'))(), '2');
    assert.equal((await site.settle(site.node('a').devices.get('c/1'))).via, 'hub/h');
    await site.settle(one.close());
    await site.settle(site.node('a').devices.kick('c/2'));
    assert.equal(await reasonOf(site, two), 'kicked');
    const states = (): Promise<string[]> => Array.fromAsync(['hub/h', 'c/1', 'c/2', 'c/3'], (name) => site.state(name));
    assert.deepEqual(await states(), ['online', 'offline', 'offline', 'online']);
    await site.settle(hub.close('lost'));
    assert.deepEqual([await reasonOf(site, three), ...new Set(await states())], ['lost', 'offline']);
  });

  it('is slowed down by its quotas, and limited in size and children', async () => {
    const site = await Site.open();
    const quotas = { messagesPerSecondMax: 10, messageBytesMax: 20, devicesMax: 1 };
    const session = await connect(site, 'p/d', { quotas });
    await assert.rejects(session.report({ text: 'x'.repeat(20) }), { code: 'too-large' });
    await assert.rejects(site.settle(session.connect('c', '1')), { code: 'overloaded' });
    const startMs = site.simulator.now();
    await site.settle(Promise.all(upTo(50).map((n) => session.report({ n }))));
    assert.deepEqual([site.reports.length, Math.round((site.simulator.now() - startMs) / 1000)], [50, 4]);
  });

  it('stays within its tenant, and ends when that is suspended or changed', async () => {
    const site = await Site.open();
    await assert.rejects(connect(site, 'tenant--acme.p/d'), { code: 'unauthorized' });
    await site.deploy(`${acme}\nquotas: { connectionsMax: 1 }`);
    const products: unknown[] = [];
    const { bus, devices } = site.node('a');
    bus.subscribe('/$tenant/acme/device/p/d/message/**', ({ value }) => products.push(readField(value, 'product')));
    devices.respond('p', { who: () => 'operator' });
    devices.respond('tenant--acme.p', { who: (_, { device }) => device });
    const session = await connect(site, 'tenant--acme.p/d');
    await site.settle(session.report({ n: 1 }));
    assert.deepEqual([products, site.reports], [['p'], []]);
    assert.equal(await site.settle(session.request('who')), 'tenant--acme.p/d');
    await assert.rejects(session.connect('p', 'child'), { code: 'invalid-value' });
    await assert.rejects(connect(site, 'tenant--acme.p/e'), { code: 'overloaded' });
    await site.deploy(acme);
    assert.equal(await reasonOf(site, session), 'kicked');
  });

  it('ends with its signal, and takes nothing over if that is aborted during the login', async () => {
    const site = await Site.open('b');
    const [first, second] = [new AbortController(), new AbortController()];
    const session = await connect(site, 'p/d', { signal: first.signal });
    const opening = site.node('a').devices.connect('p', 'd', { signal: second.signal });
    second.abort();
    await assert.rejects(site.settle(opening), { code: 'cancelled' });
    await site.settle(session.report({}));
    first.abort();
    assert.deepEqual([await reasonOf(site, session), await site.state('p/d')], ['left', 'offline']);
  });

  it('finishes its commands and requests when its node stops', async () => {
    const site = await Site.open('b');
    const slow = (): Promise<string> => sleep(site.simulator, 3000).then(() => 'done');
    site.node('a').devices.respond('p', { slow });
    const { devices } = site.node('b');
    const session = await connect(site, 'p/d', { commands: { slow } }, 'b');
    await site.pass(3000);
    const [result, requested] = [await site.command('p/d', 'slow'), session.request('slow')];
    await site.settle(site.stop('b'));
    assert.deepEqual([await result(), await requested, await reasonOf(site, session)], ['done', 'done', 'stopping']);
    assert.equal((await site.settle(site.node('a').devices.get('p/d'))).reason, 'stopping');
    await assert.rejects(devices.connect('p', 'd'), { code: 'stopped' });
  });
});

describe('a session at a node without a data directory', () => {
  async function open(stores: readonly string[], options: NodeOptions = {}): Promise<SimCluster> {
    const cluster = new SimCluster(1, [...stores, 'a']);
    cluster.deviceSlots = 16;
    await cluster.settle(Promise.all(stores.map((name) => cluster.start(name, withReplication(stores)))));
    await cluster.settle(cluster.start('a', { ...options, seeds: stores.map((store) => `${store}:7700`) }));
    await cluster.settle(cluster.node('s1').streams.define('reports', { topics: ['/device/*/*/message/**'] }));
    return cluster;
  }

  async function readStream(cluster: SimCluster): Promise<unknown[]> {
    const stream = await cluster.settle(cluster.node('a').streams.open('reports', { wait: '30s' }));
    const records = await cluster.settle(collect(stream.read({ untilNow: true, onGap: () => undefined })));
    return records.map(({ value }) => readField(readField(value, 'properties'), 'n'));
  }

  it('stores each report once and in order, through a partition that outlasts one attempt', async () => {
    const stores = ['s1', 's2', 's3'];
    const cluster = await open(stores);
    const session = await connect(cluster, 'p/d');
    await cluster.settle(session.report({ n: -1 }));
    cluster.network.faults.isolate('a');
    let doneCount = 0;
    const sent = upTo(200).map((n) => session.report({ n }).then(() => (doneCount += 1)));
    await cluster.pass(30_000);
    assert.equal(doneCount, 0);
    cluster.network.faults.heal();
    await cluster.settle(Promise.all(sent), 120_000);
    assert.deepEqual(await readStream(cluster), [-1, ...upTo(200)]);
    assert.deepEqual((await cluster.settle(cluster.node('s1').devices.read('p/d'))).properties, { n: 199 });
  });

  it('stores a repeat with the same id once, also from a later session', async () => {
    const cluster = await open(['s1']);
    for (const n of [1, 1, 2]) await cluster.settle((await connect(cluster, 'p/d')).report({ n }, { id: 'm1' }));
    assert.deepEqual(await readStream(cluster), [1, 2]);
  });

  /** Sends while the only data node is down. The stream then gets the first attempt, although that has failed. */
  async function sendDuringRestart(cluster: SimCluster, send: () => void): Promise<void> {
    await cluster.settle(cluster.stop('s1'));
    await cluster.pass(10_000);
    send();
    await cluster.pass(3000);
    await cluster.settle(cluster.start('s1', withReplication(['s1'])));
    await cluster.pass(30_000);
  }

  it('stores its own retries once, with their first time, and resolves them in order', async () => {
    const cluster = await open(['s1']);
    const session = await connect(cluster, 'p/d');
    await cluster.settle(session.report({ n: 0 }));
    const times: unknown[] = [];
    cluster
      .node('a')
      .bus.subscribe('/device/p/d/message/property/report', ({ value }) => void times.push(readField(value, 'timeMs')));
    const resolved: number[] = [];
    await sendDuringRestart(cluster, () => {
      const sent = [session.report({ n: 1 }), session.event('opened')];
      for (const [index, promise] of sent.entries()) void promise.then(() => resolved.push(index));
    });
    assert.deepEqual(await readStream(cluster), [0, 1, undefined]);
    assert.deepEqual(resolved, [0, 1]);
    assert.deepEqual([times.length > 1, new Set(times).size], [true, 1]);
  });

  it('logs a refused login, a failed request and a retry as what they are', async () => {
    const lines: string[] = [];
    const warn = (text: string, fields?: object): void => {
      if (text.includes('of a device')) lines.push(readField(fields, 'topic') === '' ? 'an empty topic' : text);
    };
    const cluster = await open(['s1'], { logger: { ...silentLogger, warn } });
    await assert.rejects(connect(cluster, 'p/d', { login: { secret: 'wrong' } }), { code: 'unauthorized' });
    const session = await connect(cluster, 'p/d');
    await assert.rejects(cluster.settle(session.request('other')), { code: 'no-responders' });
    await sendDuringRestart(cluster, () => void session.report({ n: 1 }));
    assert.deepEqual(lines, [
      'the login of a device was refused',
      'a request of a device failed',
      'a message of a device is not accepted yet, and needs a retry',
    ]);
  });

  it('stores the retry of a frame once, as a listener makes it', async () => {
    const cluster = await open(['s1']);
    const protocol = defineDeviceProtocol({
      product: 'p',
      frame: { delimiter: '\n' },
      decode: (_, { text }) => text.split(' ').map((n) => ({ device: 'd', properties: { n: Number(n) } })),
    });
    const listening = startListener(cluster.node('a'), { listen: 'tcp://a:7000', insecure: true, protocol });
    await settleLoading(cluster.simulator, listening);
    const { connections } = cluster.network.machine('field');
    const connection = await cluster.settle(connections.dial({ host: 'a', port: 7000 }, { timeoutMs: 1000 }));
    connection.listen({ onBytes: () => undefined, onDrain: () => undefined, onClosed: () => undefined });
    connection.write(Buffer.from('0\n'));
    await cluster.pass(3000);
    await sendDuringRestart(cluster, () => connection.write(Buffer.from('1 1 2\n2\n')));
    assert.deepEqual(await readStream(cluster), [0, 1, 1, 2, 2]);
  });

  it('keeps the latest value when an earlier report is repeated, also by a later session', async () => {
    const cluster = await open(['s1']);
    let session = await connect(cluster, 'p/d');
    for (const [n, isNew] of [[1], [2], [1], [1, true]] as const) {
      if (isNew) session = await connect(cluster, 'p/d');
      await cluster.settle(session.report({ n }, { id: `m${n}` }));
      await cluster.pass(n === 2 ? 0 : 3000);
    }
    assert.deepEqual(await readStream(cluster), [1, 2]);
    assert.deepEqual((await cluster.settle(cluster.node('s1').devices.read('p/d'))).properties, { n: 2 });
  });

  it('ends, and rejects all reports, if none can be stored for a minute', async () => {
    const cluster = await open(['s1']);
    const session = await connect(cluster, 'p/d');
    cluster.network.faults.isolate('a');
    const results = await cluster.settle(Promise.allSettled(upTo(10_100).map((n) => session.report({ n }))), 180_000);
    const codes = results.map((result) => readField(readField(result, 'reason'), 'code'));
    assert.deepEqual([...new Set(codes)], ['unavailable', 'overloaded']);
    assert.equal(await reasonOf(cluster, session), 'overloaded');
  });
});
