import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import * as fc from 'fast-check';
import { createMsgpackCodec, createViewingCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import { type LogFields, silentLogger } from '../../../../src/base/logger.ts';
import { textToBytes } from '../../../../src/base/text.ts';
import { nameToRef, refToName } from '../../../../src/features/devices/directory/device-name.ts';
import { DirectoryWire, hashHolder, readHeader } from '../../../../src/features/devices/directory/device-record.ts';
import { devicesContract } from '../../../../src/features/devices/operations.ts';
import type { Devices } from '../../../../src/features/devices/api.ts';
import { addProduct } from '../desired/desired-fixture.ts';
import { collect, startFleet, watchTopics } from './fleet-fixture.ts';

describe('the device directory', () => {
  it('changes only what is given, never shows secrets, and survives a power failure', async () => {
    const options = { data: 'data' };
    const { fleet, cluster, devices } = await startFleet({ options });
    const entry = { labels: { site: 'north', old: 'x' }, secrets: { password: 'pw' } };
    const results = [];
    for (const change of [entry, entry, { labels: { old: '' } }]) {
      results.push(await cluster.settle(devices.put('p/007', change)));
    }
    assert.deepEqual(results, ['added', 'unchanged', 'changed']);
    fleet.connect('n2', 'p/007').subscribe();
    await cluster.pass(3000);
    cluster.failPower();
    await cluster.settle(Promise.all(['n1', 'n2', 'n3'].map((name) => fleet.start(name, options))));
    await cluster.pass(5000);
    const { sinceMs: _since, ...info } = await cluster.settle(cluster.node('n3').devices.get('p/007'));
    assert.deepEqual(info, {
      device: 'p/007',
      state: 'offline',
      reason: 'node-lost',
      node: 'n2',
      registered: true,
      labels: { site: 'north' },
      secretNames: ['password'],
    });
  });

  it('survives the loss of a node without data directories, but not a restart of all nodes', async () => {
    const { fleet, cluster, devices } = await startFleet();
    const names = Array.from({ length: 20 }, (_, index) => `p/${index}`);
    const count = async (): Promise<number> => (await cluster.settle(cluster.node('n1').devices.count())).unknown;
    await cluster.settle(Promise.all(names.map((name) => devices.put(name))));
    cluster.kill('n3', 'reset');
    await cluster.pass(10_000);
    assert.equal(await count(), 20);
    for (const name of ['n1', 'n2']) cluster.kill(name, 'reset');
    await cluster.settle(Promise.all(['n1', 'n2', 'n3'].map((name) => fleet.start(name))));
    await cluster.pass(7000);
    assert.equal(await count(), 0);
  });

  it('admits a device without a secret only if its product accepts unknown devices, and then with any password', async () => {
    const { cluster, devices } = await startFleet();
    const answers: Record<string, readonly string[]> = {};
    for (const ifUnknown of [undefined, 'refuse', 'accept', 'register'] as const) {
      const name = ifUnknown ?? 'usual';
      addProduct(cluster, { name, ...(ifUnknown && { ifUnknown }) });
      await cluster.settle(devices.put(`${name}/open`));
      await cluster.settle(devices.put(`${name}/closed`, { secrets: { password: 'pw' } }));
      const ids = ['new', 'open', 'closed'];
      const ends = await cluster.settle(Promise.all(ids.map((id) => logIn(devices, `${name}/${id}`, 'any'))));
      answers[name] = ids.filter((_, index) => ends[index] === 'admitted');
    }
    assert.deepEqual(answers, { usual: [], refuse: [], accept: ['new', 'open'], register: ['new', 'open'] });
  });

  it('announces the removal of a child without naming or notifying its parent', async () => {
    const { fleet, cluster, node, devices } = await startFleet();
    fleet.connect('n2', 'p/hub').subscribe();
    await cluster.settle(devices.put('p/child', { parent: 'p/hub' }));
    const events = watchTopics(node, '/device/p/child/unregistered');
    await cluster.pass(100);
    await cluster.settle(devices.remove('p/child'));
    await cluster.pass(1000);
    assert.deepEqual([events.length, JSON.stringify(events).includes('hub'), fleet.received], [1, false, []]);
    assert.deepEqual(await cluster.settle(devices.get('p/child')), {
      device: 'p/child',
      state: 'unknown',
      registered: false,
    });
  });

  it('stores nothing about a refused device without an entry, whose node logs the reason', async () => {
    const reasons: unknown[] = [];
    const warn = (_text: string, fields?: LogFields): void => void reasons.push(fields?.['reason']);
    const options = { logger: { ...silentLogger, warn } };
    const { fleet, cluster, devices } = await startFleet({ policy: { ifUnknown: 'refuse' }, options });
    fleet.connect('n2', 'p/a').publish('report', { t: 1 });
    await cluster.pass(2000);
    const { registered, node, kept } = await cluster.settle(devices.get('p/a'));
    assert.deepEqual([registered, node, kept], [false, undefined, undefined]);
    assert.ok(reasons.includes('the device directory refuses p/a'));
    await cluster.settle(devices.put('p/a'));
    fleet.connect('n2', 'p/a').publish('report', { t: 1 });
    await cluster.pass(2000);
    assert.equal((await cluster.settle(devices.get('p/a'))).state, 'online');
  });

  it('gets an event for each report, even one that repeats the latest values', async () => {
    const { fleet, cluster, node } = await startFleet();
    const reports = watchTopics(node, '/device/p/a/message/property/report');
    await cluster.pass(100);
    const device = fleet.connect('n2', 'p/a').publish('report', { t: 1 });
    await cluster.pass(3000);
    device.publish('report', { t: 1 });
    await cluster.pass(3000);
    assert.deepEqual(
      reports.map((report) => report['properties']),
      [{ t: 1 }, { t: 1 }],
    );
  });

  it('reports when a state began, and when each value arrived', async () => {
    const { fleet, cluster, node, devices } = await startFleet();
    const startMs = node.parts.clock.wallMs();
    const device = fleet.connect('n2', 'p/a').publish('report', { a: 1 });
    await cluster.pass(5000);
    device.publish('report', { b: 1 });
    await cluster.pass(5000);
    const [{ sinceMs = 0 }, { timesMs }] = await cluster.settle(Promise.all([devices.get('p/a'), devices.read('p/a')]));
    assert.deepEqual(
      [sinceMs, timesMs['a'] ?? 0, timesMs['b'] ?? 0].map((timeMs) => Math.abs(Math.round((timeMs - startMs) / 1000))),
      [0, 0, 5],
    );
  });

  it('checks logins, and disconnects a device that is kicked, disabled or removed', async () => {
    const { fleet, cluster, devices } = await startFleet();
    await cluster.settle(devices.put('p/a', { secrets: { password: 'pw' } }));
    const logins = [logIn(devices, 'p/a'), logIn(devices, 'p/a', 'other'), logIn(devices, 'p/b')];
    assert.deepEqual(await cluster.settle(Promise.all(logins)), ['admitted', 'bad-credentials', 'not-authorized']);
    for (const act of [
      () => devices.kick('p/a'),
      () => devices.remove('p/a'),
      () => devices.put('p/a', { disabled: true }),
    ]) {
      const device = fleet.connect('n2', 'p/a').subscribe();
      await cluster.pass(100);
      await cluster.settle<unknown>(act());
      await cluster.until(() => device.end === 'not-authorized', 100);
    }
    assert.equal(await cluster.settle(logIn(devices, 'p/a')), 'not-authorized');
  });

  for (const ifUnknown of ['refuse', 'register'] as const) {
    it(`treats a new device according to the policy of its product: ${ifUnknown}`, async () => {
      const { fleet, cluster, node, devices } = await startFleet({ policy: { ifUnknown } });
      await cluster.settle(devices.put('p/known'));
      const reports = watchTopics(node, '/device/*/*/message/**');
      const registered = watchTopics(node, '/device/*/*/registered');
      for (const name of ['p/known', 'p/new']) {
        await cluster.pass(100);
        fleet.connect('n2', name).subscribe().publish('report', { n: 1 }).publish('report', { n: 2 }).close('left');
      }
      await cluster.pass(3000);
      const isNew = ifUnknown === 'register';
      assert.deepEqual(
        reports.map(({ properties }) => properties),
        (isNew ? [1, 2, 1, 2] : [1, 2]).map((n) => ({ n })),
      );
      assert.deepEqual(
        registered.map(({ device, bySelf }) => [device, bySelf]),
        isNew ? [['new', true]] : [],
      );
      assert.deepEqual(await cluster.settle(devices.count()), {
        online: 0,
        offline: isNew ? 2 : 1,
        silent: 0,
        unknown: 0,
      });
    });
  }

  it('buffers a burst of messages while it admits their device, up to a limit', async () => {
    const { fleet, cluster, node } = await startFleet({ policy: { ifUnknown: 'register' } });
    const reports = watchTopics(node, '/device/*/*/message/**');
    for (const [name, text, kept] of [
      ['p/small', '', 200],
      ['p/large', 'x'.repeat(10_000), 128],
    ] as const) {
      const device = fleet.connect('n1', name);
      for (let count = 0; count < 200; count += 1) device.publish('report', { text });
      await cluster.pass(1000);
      assert.equal(reports.splice(0).length, kept);
    }
  });

  for (const ifUnreachable of ['refuse', 'accept'] as const) {
    it(`admits known devices without a majority, with ifUnreachable: ${ifUnreachable} for missing records @slow`, async () => {
      const { cluster, devices } = await startFleet({ policy: { ifUnknown: 'refuse', ifUnreachable } });
      const names = Array.from({ length: 40 }, (_, index) => `p/${index}`);
      const answers = async (user = ''): Promise<unknown> =>
        new Set(await cluster.settle(Promise.all(names.map((name) => logIn(devices, name + user)))));
      await cluster.settle(Promise.all(names.map((name) => devices.put(name, { secrets: { password: 'pw' } }))));
      cluster.network.faults.partition(['n1'], ['n2', 'n3']);
      await cluster.pass(45_000);
      assert.deepEqual(
        await answers(),
        new Set(ifUnreachable === 'accept' ? ['admitted'] : ['admitted', 'unavailable']),
      );
      cluster.network.faults.heal();
      await cluster.pass(40_000);
      assert.deepEqual(
        [await answers(), await answers('-stranger')],
        [new Set(['admitted']), new Set(['not-authorized'])],
      );
    });
  }

  it('returns the latest values immediately and after their node has died, within limits', async () => {
    const { fleet, cluster, devices } = await startFleet();
    const device = fleet
      .connect('n2', 'p/a')
      .publish('report', { t: 1, on: true, big: 'x' })
      .publish('report', { t: 2, big: 'x'.repeat(5000) });
    assert.deepEqual((await cluster.settle(devices.read('p/a'))).properties, { t: 2, on: true });
    await cluster.pass(1500);
    for (let index = 0; index < 400; index += 1) {
      device.publish('report', { [`p${index}`]: 1, t: index }).publish('report', 'no object');
    }
    await cluster.pass(2000);
    cluster.kill('n2', 'reset');
    await cluster.pass(8000);
    const { properties } = await cluster.settle(devices.read('p/a'));
    assert.deepEqual([properties['t'], Object.keys(properties).length], [399, 256]);
    const log = await cluster.settle(devices.log('p/a'));
    assert.deepEqual(
      log.map(({ kind }) => kind),
      ['connected', 'dropped', 'dropped', ...Array.from({ length: 8 }, () => 'unreadable'), 'dropped', 'disconnected'],
    );
    // The owner of the record has ended the stored value `on`.
    assert.match(`${log.at(-2)?.text}`, /^a device has at most 256 latest values/);
    assert.match(`${log[1]?.text}; ${log[2]?.text}`, /^big is too large.*; a device has at most 256 latest values/);
  });

  it('reads history from a stream', async () => {
    const { fleet, cluster, node, devices } = await startFleet({ options: { data: 'data' } });
    await assert.rejects(cluster.settle(devices.history('p/a')), /no stream records/);
    await cluster.settle(node.streams.define('reports', { topics: ['/device/*/*/message/**'] }));
    await cluster.pass(2100 - (node.parts.clock.wallMs() % 2000));
    const [one, other] = [fleet.connect('n2', 'p/a'), fleet.connect('n2', 'p/b')];
    for (const t of [1, 2, 3, 5]) {
      one.publish('report', { t, text: `${t}` });
      other.publish('report', { t: 99 });
      await cluster.pass(1000);
    }
    const read = async (options: object): Promise<unknown> =>
      (await cluster.settle(devices.history('p/a', options))).map(({ properties }) => Object.values(properties));
    assert.deepEqual(await read({ every: '2s' }), [
      [1.5, '2'],
      [4, '5'],
    ]);
    assert.deepEqual(await read({ from: '2.5s', to: '1.5s' }), [[3, '3']]);
    await assert.rejects(read({ from: 'yesterday' }), { code: 'invalid-options' });
  });

  it('limits lists, values, history and commands to a scope', async () => {
    const { cluster, node, devices } = await startFleet();
    for (const name of ['p/a', 'pp/a', 'q/a', 'q/b', 'q/c']) {
      await cluster.settle(devices.put(name, { labels: { at: name } }));
    }
    const scope = ['p/*', 'q/a', 'at=q/b'];
    const client = node.rpc.client(devicesContract);
    assert.deepEqual(
      (await cluster.settle(client.list({ scope }))).devices.map(({ device }) => device),
      ['p/a', 'q/a', 'q/b'],
    );
    assert.equal((await cluster.settle(collect(client.commandAll({ scope, filter: {}, name: 'fan' })))).length, 3);
    for (const method of ['get', 'read', 'log', 'history', 'command', 'result', 'put', 'remove', 'kick']) {
      await assert.rejects(cluster.settle(node.rpc.invoke(devicesContract.name, method, { scope, device: 'q/c' })), {
        code: 'unauthorized',
      });
    }
  });

  it('gives each device a unique name', async () => {
    const part = fc.string({ minLength: 1, unit: fc.constantFrom('/', '%', '2F', '25', '\0', '\u0085', 'a', '温') });
    await fc.assert(
      fc.property(part, part, (product, id) =>
        assert.deepEqual(nameToRef(refToName({ product, id })), { product, id }),
      ),
    );
  });

  it('merges entries: a complete side wins, then the later one, and a dropped one is reported', () => {
    const wire = new DirectoryWire(createMsgpackCodec({ codeGeneration: false }), createViewingCodec());
    const side = (site: string | undefined, revision: number, isPartial = false) => {
      const record =
        site === undefined ? { revision } : { revision, entry: { labels: { site } }, entryRevision: revision };
      return { value: wire.writeRecord('p/d', record), writer: 'a', isPartial };
    };
    const merge = (...sides: ReturnType<typeof side>[]): readonly unknown[] => {
      let isDropped = false;
      const { entry } = wire.readRecord(wire.merge('p/d', sides, () => (isDropped = true)));
      return [entry?.labels?.['site'], isDropped];
    };
    assert.deepEqual(merge(side('whole', 1), side('partial', 2, true)), ['whole', true]);
    assert.deepEqual(merge(side('early', 1), side('late', 2)), ['late', true]);
    assert.deepEqual(merge(side(undefined, 3), side('partial', 2, true)), ['partial', false]);
    assert.deepEqual(merge(side('same', 1), side('same', 2)), ['same', false]);
  });

  it('reads a record of format 1', () => {
    const { record: hex } = JSON.parse(readFileSync('test/features/devices/directory/format-1.json', 'utf8')) as {
      record: string;
    };
    const wire = new DirectoryWire(createMsgpackCodec({ codeGeneration: false }), createViewingCodec());
    const bytes = Buffer.from(hex, 'hex');
    const record = wire.readRecord(bytes);
    assert.deepEqual(
      [record.entry, record.kept?.[0]?.name, wire.activityOf(record).values],
      [{ labels: { site: 'north' } }, 'fan', [['t', 5, 21.5]]],
    );
    assert.equal(readHeader(bytes).holderHash, hashHolder('n1', 7));
    assert.throws(() => wire.readRecord(Uint8Array.of(2)), { code: 'incompatible' });
  });

  it('takes the time of the last message from the version of a claim that has none', () => {
    const wire = new DirectoryWire(createMsgpackCodec({ codeGeneration: false }), createViewingCodec());
    const claim = { state: 'online', node: 'n1', epoch: 1, version: 7000, sinceMs: 1, untilMs: 60 } as const;
    const times = [claim, { ...claim, heardMs: 5 }].map(
      (stored) => wire.readRecord(wire.writeRecord('p/a', { revision: 1, claim: stored })).claim?.heardMs,
    );
    assert.deepEqual(times, [7, 5]);
  });
});

async function logIn(devices: Devices, user: string, password = 'pw'): Promise<string> {
  const answer = await devices.authenticate({
    clientId: 'c',
    user,
    password: textToBytes(password),
    remote: '',
    certificate: undefined,
  });
  return answer.kind === 'refused' ? answer.reason : answer.kind;
}
