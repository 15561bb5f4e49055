import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { ClusterError } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { loadDevices } from '../../../../src/features/devices/api/directory.ts';
import { DirectoryOwner } from '../../../../src/features/devices/directory/directory-owner.ts';
import { devices as devicesFeature } from '../../../../src/features/devices/feature.ts';
import { DeviceCache } from '../../../../src/features/rules/attributes/device-cache.ts';
import { SimRules, yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import { nodeSinksOf } from '../../../../src/state/sinks/api/node-sinks-of.ts';
import { withReplication } from '../../../../src/testing/sim-cluster.ts';
import { settleLoading } from '../../../settle-loading.ts';
import { addProduct } from '../../devices/desired/desired-fixture.ts';
import { LocalRule } from '../state/local-rule.ts';

const head = 'name: r\nfrom: /device/boiler/{device}/message/property/report\n';
const topicOf = (id: string): string => `/device/boiler/${id}/message/property/report`;
const echo = `${head}select: '[device, value.n, settings.?limit]'\nto: /out/x`;
const overLimit = `${head}each: device
alarm: { raise: value.n > settings.?limit.orValue(100) }
steps: [{ to: /out/x, select: '[device, alarm.change, settings.limit]' }]`;
const range = (length: number): number[] => Array.from({ length }, (_, index) => index);

function withoutWanted() {
  const call = Reflect.get(DirectoryOwner.prototype, 'call');
  return async function answer(this: DirectoryOwner, ...given: Parameters<typeof call>): Promise<unknown> {
    return { ...Object(await call.apply(this, given)), wanted: undefined };
  };
}

/** A rule whose directory answers after 5 ms. */
async function startLocal(text: string, bytesMax = Infinity) {
  const directory = { limit: 1, reads: 0, away: new Set<string>() };
  let cache: DeviceCache | undefined;
  const rule: LocalRule = await LocalRule.start('name: r\nfrom: /none\nto: /out/x', {
    host: {
      openAttributes: () => {
        cache = new DeviceCache({
          clock: rule.simulator,
          logger: silentLogger,
          findBytesMax: () => bytesMax,
          readValues: async () => [],
          readDevice: async (name) => {
            const { limit } = directory;
            directory.reads += 1;
            await sleep(rule.simulator, 5);
            if (directory.away.has(name)) throw new ClusterError('unavailable', 'its owner is away');
            return { state: 'offline', node: 'a', settings: { limit } };
          },
        });
        return { cache, ready: async () => undefined, close: () => undefined };
      },
    },
  });
  await rule.replace(text);
  const send = (id: string, ...all: number[]): void => {
    for (const n of all) rule.bus.publish(topicOf(id), { n });
  };
  let version = 0;
  const announce = (state: string): void => cache?.onState('boiler/a', { state, node: 'a', version: (version += 1) });
  return { rule, directory, send, announce, doubt: () => cache?.markStale() };
}

describe('a rule that reads device attributes', () => {
  it('reads them once, even if the device reconnects for each report, and again after a change', async () => {
    const { rule, directory, send, announce } = await startLocal(echo);
    send('a', 1, 2);
    await rule.pass(100);
    for (const n of range(50)) {
      announce('online');
      send('a', n);
      announce('offline');
    }
    assert.deepEqual([(await rule.pass(100)).length, directory.reads], [50, 1]);
    directory.limit = 2;
    announce('offline');
    send('a', 3);
    assert.deepEqual([await rule.pass(100), directory.reads], [[['a', 3, 2]], 2]);
  });

  it('does not cache a response that a change has made stale', async () => {
    const { rule, directory, send, announce } = await startLocal(echo);
    send('a', 1);
    await rule.pass(2);
    directory.limit = 2;
    announce('offline');
    send('a', 2);
    assert.deepEqual(await rule.pass(100), [
      ['a', 1, 2],
      ['a', 2, 2],
    ]);
  });

  it('uses cached attributes while it refreshes them after a possibly missed change', async () => {
    const { rule, directory, send, doubt } = await startLocal(echo);
    const limits: unknown[] = [];
    for (const before of [() => undefined, doubt, () => undefined]) {
      before();
      send('a', 0);
      limits.push(...(await rule.pass(100)).flat().slice(2));
      directory.limit = 2;
    }
    assert.deepEqual(limits, [1, 1, 2]);
  });

  it('evaluates no event with attributes that may have been stale for a minute', async () => {
    const { rule, directory, send, doubt } = await startLocal(echo);
    const limits: unknown[] = [];
    for (const [before, pauseMs] of [
      [() => undefined, 0],
      [doubt, 61_000],
      [() => undefined, 3_661_000],
    ] as const) {
      before();
      await rule.pass(pauseMs);
      send('a', 0);
      limits.push(...(await rule.pass(100)).flat().slice(2));
      directory.limit += 1;
    }
    assert.deepEqual(limits, [1, 2, 3]);
  });

  it('refreshes the attributes of all devices that report at the same moment', async () => {
    const { rule, directory, send, doubt } = await startLocal(echo);
    const sendAll = async (): Promise<unknown[]> => {
      for (const n of range(300)) send(`d${n}`, 0);
      return (await rule.pass(1000)).map((one) => (one as unknown[])[2]);
    };
    await sendAll();
    directory.limit = 2;
    doubt();
    await sendAll();
    assert.deepEqual([new Set(await sendAll()), directory.reads], [new Set([2]), 600]);
  });

  it('uses possibly stale attributes after one failed read, and refreshes them after the outage', async () => {
    const { rule, directory, send, doubt } = await startLocal(echo);
    const sendAll = async (waitMs: number): Promise<unknown[]> => {
      for (const n of range(900)) send(`d${n}`, 0);
      return (await rule.pass(waitMs)).map((one) => (one as unknown[])[2]);
    };
    const all = (limit: number): number[] => range(900).map(() => limit);
    await sendAll(1000);
    directory.limit = 2;
    for (const n of range(900)) directory.away.add(`boiler/d${n}`);
    doubt();
    await rule.pass(61_000);
    assert.deepEqual([await sendAll(200), await sendAll(1)], [all(1), all(1)]);
    directory.away.clear();
    await rule.pass(61_000);
    assert.deepEqual(await sendAll(1000), all(2));
  });

  it('queues the events of an unreadable device in order, without delaying other devices', async () => {
    const { rule, directory, send } = await startLocal(echo);
    directory.away.add('boiler/a');
    send('a', ...range(500));
    send('b', 1);
    assert.deepEqual(await rule.pass(60_000), [['b', 1, 1]]);
    assert.match(rule.stats.lastError?.message ?? '', /events wait, because their device cannot be read: its owner/);
    assert.ok(directory.reads < 60, `${directory.reads} reads`);
    directory.away.clear();
    send('a', 500);
    assert.deepEqual(
      await rule.pass(5000),
      range(501).map((n) => ['a', n, 1]),
    );
  });

  it('counts an event as lost after ten minutes, and when the rule stops', async () => {
    const { rule, directory, send } = await startLocal(echo);
    directory.away.add('boiler/a');
    send('a', 1);
    await rule.pass(590_000);
    send('a', 2, 3);
    assert.deepEqual([await rule.pass(20_000), rule.stats.counters.lost], [[], 1]);
    assert.equal(rule.warnings.filter((queue) => queue === 'a rule has lost events').length, 1);
    await Promise.all([rule.runner.stop(), rule.simulator.runAsync(5000)]);
    assert.equal(rule.stats.counters.lost, 3);
  });

  it('evicts the oldest devices when its cache is full', async () => {
    const { rule, directory, send } = await startLocal(echo, 20_000);
    for (const n of range(200)) send(`d${n}`, n);
    assert.equal((await rule.pass(1000)).length, 200);
    send('d199', 0);
    send('d0', 0);
    assert.deepEqual([(await rule.pass(100)).length, directory.reads], [2, 201]);
  });

  it('loads attributes for the alarm timers of an earlier version, in the order of the changes', async () => {
    const alarm = `${head}each: device\nalarm: { raise: value.n > 0, repeat: 1m }\n`;
    const { rule, send } = await startLocal(alarm);
    send('a', 1);
    assert.deepEqual(await rule.changes(1000), ['a raised']);
    await rule.replace(`${alarm}steps: [{ to: /out/x, select: '[alarm.change, settings.limit]' }]`);
    assert.deepEqual((await rule.pass(60_000)).at(-1), ['repeated', 1]);
  });
});

describe('a rule that reads device attributes in a cluster', () => {
  const names = ['a', 'b', 'c'];
  const ids = range(12).map((n) => `d${n}`);

  async function start(text: string | ((name: string) => string), node: NodeOptions = {}, all = names) {
    const starting: string[] = [...all];
    const rules = new SimRules(1, all, {
      node,
      rules: (clock) => yamlToRules(typeof text === 'string' ? text : text(starting.shift() ?? ''), clock),
    });
    await rules.start(...all);
    const { cluster } = rules;
    const got: unknown[] = [];
    cluster.node('a').bus.subscribe('/out/x', ({ value }) => void got.push(value));
    const put = (id: string, entry: object) => cluster.settle(cluster.node('a').devices.put(`boiler/${id}`, entry));
    const fill = async (): Promise<void> => {
      for (const name of all) await cluster.settle(loadDevices(cluster.node(name)));
      for (const id of ids) await put(id, { settings: { limit: '90' }, secrets: { password: 'never shown' } });
      await cluster.pass(5000);
    };
    return { rules, cluster, got, put, fill };
  }

  it('reads a setting as a string once its product declares it as one', async () => {
    const { cluster, got, fill } = await start(`${head}select: settings.limit\nto: /out/x`);
    await fill();
    const send = async (): Promise<unknown> => {
      cluster.node('a').bus.publish(topicOf(ids[0] ?? ''), {});
      await cluster.pass(2000);
      return got.at(-1);
    };
    assert.equal(await send(), 90);
    addProduct(cluster, { name: 'boiler', settings: { limit: { type: 'text' } } });
    // This event begins the new reading, and does not wait for it.
    await send();
    assert.equal(await send(), '90');
  });

  it('tracks a setting and the reports on other nodes without a call, and exposes no secret', async () => {
    const text = `name: r\nfrom: /device/boiler/*/message/event/*\nselect: '[settings, labels, wanted, latest]'\nto: /out/x`;
    const { cluster, got, put, fill } = await start(text);
    await fill();
    const directories = await Promise.all(names.map((name) => loadDevices(cluster.node(name))));
    const reads = directories.flatMap((one) => [
      mock.method(one, 'getWithUncertainty'),
      mock.method(one, 'readOrdered'),
    ]);
    const send = async (n: number): Promise<unknown> => {
      const { bus } = cluster.node(names[n % 3] ?? '');
      bus.publish(topicOf('d1'), { properties: { n } });
      bus.publish('/device/boiler/d1/message/event/e', {});
      await cluster.pass(100);
      return got.at(-1);
    };
    await send(0);
    for (const n of [1, 2, 3, 4]) assert.deepEqual(await send(n), [{ limit: 90 }, {}, {}, { n }]);
    assert.equal(
      reads.reduce((sum, read) => sum + read.mock.callCount(), 0),
      2,
    );
    await put('d1', { settings: { limit: '70' }, labels: { site: 'north' } });
    await cluster.pass(100);
    assert.deepEqual(await send(5), [{ limit: 70 }, { site: 'north' }, {}, { n: 5 }]);
    for (const [target, values] of [
      ['site=north', { target: 20 }],
      ['boiler/d1', { target: 21 }],
    ] as const) {
      await settleLoading(cluster.simulator, cluster.node('b').devices.want(target, values));
      await cluster.pass(5000);
      assert.deepEqual(await send(6), [{ limit: 70 }, { site: 'north' }, values, { n: 6 }]);
    }
  });

  it('starts no directory and no subscription if it reads nothing', async () => {
    const { cluster, got } = await start(`${head}to: /out/x`, {}, ['a']);
    const node = cluster.node('a');
    node.bus.publish(topicOf('d1'), 1);
    await cluster.pass(100);
    assert.deepEqual(
      [got, hostOf(node).find(devicesFeature), node.bus.publish('/device-state/a/b', 1).local],
      [[1], undefined, 0],
    );
  });

  for (const [what, fields] of [
    ['with state', `each: device\nwhere: previous == null || previous.n < value.n\n`],
    ['without state', ''],
  ]) {
    it(`${what} processes each acknowledged report once and in order while a record owner dies @slow`, async () => {
      const { cluster, got, fill } = await start(`${echo}\n${fields}`, withReplication(names));
      await fill();
      cluster.kill('c', 'silent');
      const durablePublisher = nodeSinksOf(cluster.node('a'));
      const sent = range(5).flatMap((n) => ids.map((id) => durablePublisher.keep(topicOf(id), { n }, { key: id })));
      const outcomes = await cluster.settle(Promise.all(sent));
      await cluster.pass(2000);
      assert.deepEqual([...new Set(outcomes.map(({ kind }) => kind))], ['kept']);
      for (const id of ids) {
        const own = (got as unknown[][]).filter(([device]) => device === id);
        assert.deepEqual(
          own,
          range(5).map((n) => [id, n, 90]),
        );
      }
    });
  }

  it('waits while all replicas of an entry are behind a partition @slow', async () => {
    const { cluster, got, fill } = await start(echo);
    await fill();
    cluster.network.faults.partition(['a'], ['b', 'c']);
    await cluster.pass(30_000);
    for (const id of ids) cluster.node('a').bus.publish(topicOf(id), { n: 1 });
    await cluster.pass(5000);
    assert.ok(got.length > 0 && got.length < ids.length, `${got.length} were judged`);
    cluster.network.faults.heal();
    await cluster.until(() => got.length === ids.length, 120_000);
    assert.deepEqual([...new Set((got as unknown[][]).map(([, , limit]) => limit))], [90]);
  });

  it('stores no report that changes nothing, and re-evaluates the same report after a new setting @slow', async () => {
    const { cluster, got, put, fill } = await start(overLimit, withReplication(names));
    await fill();
    const durablePublisher = nodeSinksOf(cluster.node('a'));
    const countSyncs = (): number => names.reduce((sum, name) => sum + cluster.disk(name).counts.syncs, 0);
    const report = async (): Promise<readonly [unknown[], boolean]> => {
      await cluster.pass(1000);
      const before = countSyncs();
      await cluster.settle(durablePublisher.keep(topicOf('d1'), { n: 85 }, { key: 'd1' }));
      await cluster.pass(1000);
      return [got.splice(0), countSyncs() > before];
    };
    await report();
    for (const [limit, changes] of [
      [70, [['d1', 'raised', 70]]],
      [75, []],
      [90, [['d1', 'cleared', 90]]],
    ] as const) {
      await put('d1', { settings: { limit } });
      assert.deepEqual(
        [await report(), await report()],
        [
          [changes, true],
          [[], false],
        ],
        `limit ${limit}`,
      );
    }
  });

  for (const guard of ['', 'settings != null && ', 'has(settings.limit) && ']) {
    it(`uses attributes for acknowledged reports from a node with an earlier version: ${guard}value.n @slow`, async () => {
      const before = `${head}each: device\nalarm: { raise: value.n > 100 }`;
      const { rules, cluster, got, fill } = await start(
        (name) => (name === 'a' ? before : overLimit.replace('raise: ', `raise: ${guard}`)),
        withReplication(names),
      );
      await fill();
      await rules.awaitStable();
      const durablePublisher = nodeSinksOf(cluster.node('a'));
      const others = ids.filter((id) => rules.ownerOf(id) !== 'a');
      for (const n of [0, 95]) {
        await cluster.settle(Promise.all(others.map((id) => durablePublisher.keep(topicOf(id), { n }, { key: id }))));
        await cluster.pass(2000);
      }
      assert.ok(others.length > 0);
      assert.deepEqual(got.map(String).toSorted(), others.map((id) => `${id},raised,90`).toSorted());
    });
  }

  it('does not let a cool report overtake a hot one of an earlier version that waits for attributes @slow', async () => {
    const before = `${head}each: device\nalarm: { raise: value.n > 100 }`;
    const next = overLimit.replace('raise:', 'raise: value.n > 0 &&');
    const { rules, cluster, got, put, fill } = await start(
      (name) => (name === 'a' ? before : next),
      withReplication(names),
    );
    await fill();
    await rules.awaitStable();
    const id = ids.find((one) => rules.ownerOf(one) === 'b') ?? assert.fail();
    const durablePublisher = nodeSinksOf(cluster.node('a'));
    const sendCool = () => cluster.settle(durablePublisher.keep(topicOf(id), { n: 0 }, { key: id }));
    await sendCool();
    await put(id, { settings: { limit: 70 } });
    await cluster.pass(2000);
    const directory = await loadDevices(cluster.node('b'));
    const read = directory.getWithUncertainty.bind(directory);
    mock.method(directory, 'getWithUncertainty', (name: string) =>
      sleep(cluster.simulator, 2000).then(() => read(name)),
    );
    cluster.node('a').bus.publish(topicOf(id), { n: 95 });
    await cluster.pass(500);
    await sendCool();
    await cluster.pass(5000);
    assert.deepEqual(got.map(String), [`${id},raised,70`, `${id},cleared,70`]);
  });

  for (const [name, early, late] of [
    ['wanted.?target', [], [[20]]],
    ['settings.?limit', [[90]], [[90]]],
  ] as const) {
    it(`resolves ${name} although the record owner loads the desired values late`, async () => {
      const { cluster, got, fill } = await start(`${head}select: '[${name}]'\nto: /out/x`, {}, ['a']);
      await fill();
      const node = cluster.node('a');
      await settleLoading(cluster.simulator, node.devices.want('boiler/*', { target: 20 }));
      await cluster.pass(5000);
      // So the owner answers after its start, until it has reached the table of wishes.
      const behind = mock.method(DirectoryOwner.prototype, 'call', withoutWanted());
      try {
        node.bus.publish(topicOf('d1'), {});
        await cluster.pass(5000);
        assert.deepEqual(got, early);
      } finally {
        behind.mock.restore();
      }
      await cluster.pass(5000);
      assert.deepEqual(got, late);
    });
  }

  it('adds the attributes to events that a node with an earlier version forwards @slow', async () => {
    const state = 'each: device\nwhere: previous == null || previous.n < value.n\n';
    const before = `${head}${state}select: '[device, value.n, 90]'\nto: /out/x`;
    const { cluster, got, fill } = await start(
      (name) => (name === 'a' ? before : `${echo}\n${state}`),
      withReplication(names),
    );
    await fill();
    const node = cluster.node('a');
    const durablePublisher = nodeSinksOf(node);
    for (const id of ids.slice(0, 6)) for (const n of range(3)) node.bus.publish(topicOf(id), { n });
    await cluster.settle(
      Promise.all(
        ids.slice(6).flatMap((id) => range(3).map((n) => durablePublisher.keep(topicOf(id), { n }, { key: id }))),
      ),
    );
    await cluster.pass(2000);
    assert.deepEqual(got.map(String).toSorted(), ids.flatMap((id) => range(3).map((n) => `${id},${n},90`)).toSorted());
  });
});
