import assert from 'node:assert/strict';
import { collect, endOf, startFleet, watchTopics } from './fleet-fixture.ts';
import { ClusterError, mayHaveRun, readField } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { planCommand } from '../../../../src/features/devices/directory/cluster-commands.ts';
import { SimDevice } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { placementOf } from '../../../../src/state/placement/feature.ts';

describe('commands from any node', () => {
  it('return the reply or the actual reason for the failure', async () => {
    const { fleet, cluster, devices } = await startFleet({ policy: {} });
    const send = (name: string, options = {}): Promise<unknown> =>
      cluster.settle(endOf(devices.command('p/a', name, 'x', options)));
    assert.equal(await send('fan'), 'offline');
    const device = fleet.connect('n2', 'p/a').publish('report', {});
    assert.equal(await send('fan'), 'unreachable');
    device.subscribe();
    assert.equal(await send('ignore', { wait: 'sent' }), 'sent');
    const ends = [];
    for (const name of ['fan', 'refuse', 'wrong', 'ignore', 'hang-up', 'fan']) ends.push(await send(name));
    assert.deepEqual(ends, ['replied', 'refused', 'invalid', 'no-answer', 'unknown-answer', 'offline']);
    await assert.rejects(devices.command('b1', 'fan'), /product\/id/);
    await assert.rejects(devices.command('p/a', 'fan', 1, { ifOffline: 'kep' as never }), { code: 'invalid-options' });
  });

  it('reach the devices of all nodes from a scheduled job', async () => {
    const { fleet, cluster, node, devices } = await startFleet({
      options: { registry: { voters: ['n1:7700'] }, data: 'data' },
    });
    for (const name of ['n2', 'n3']) fleet.connect(name, `p/${name}`).subscribe();
    await cluster.pass(1000);
    const outcomes: string[] = [];
    await node.jobs.define('fans', { at: '*/5 * * * * *' }, async () => {
      for await (const { device, status } of devices.commandAll({ product: 'p' }, 'fan', 1)) {
        outcomes.push(`${device} ${status}`);
      }
    });
    await cluster.until(() => outcomes.length === 2);
    assert.deepEqual(outcomes.toSorted(), ['p/n2 replied', 'p/n3 replied']);
  });

  it('wait 10 s for a reply, and never longer than the 30 s of the gateway', async () => {
    const { fleet, cluster, node, devices } = await startFleet();
    fleet.connect('n2', 'p/a').subscribe();
    await cluster.pass(100);
    const secondsOf = async (options = {}): Promise<unknown> => {
      const startMs = node.parts.clock.now();
      const end = await cluster.settle(endOf(devices.command('p/a', 'ignore', 1, options)));
      return [end, Math.round((node.parts.clock.now() - startMs) / 1000)];
    };
    assert.deepEqual(await secondsOf(), ['no-answer', 10]);
    assert.deepEqual(await secondsOf({ timeout: '50s' }), ['no-answer', 30]);
    const request = node.bus.request('/device/p/a/command/ignore', 1, { timeoutMs: 50_000 });
    await assert.rejects(cluster.settle(request), { code: 'deadline-exceeded', message: /30000 ms/ });
  });

  it('carry the error of the device, and are not retried when their outcome is unknown', async () => {
    const { fleet, cluster, devices } = await startFleet();
    fleet.connect('n2', 'p/a').subscribe();
    await assert.rejects(cluster.settle(devices.command('p/a', 'refuse', 'no fan')), {
      details: { reason: 'refused', output: 'no fan' },
    });
    for (const name of ['ignore', 'hang-up']) {
      await cluster.settle(endOf(devices.command('p/a', name, name, { ifOffline: 'keep' })));
    }
    fleet.connect('n3', 'p/a').subscribe();
    await cluster.pass(15_000);
    assert.deepEqual(fleet.received, ['no fan', 'ignore', 'hang-up']);
  });

  it('fail as plain requests with a code for each cause', async () => {
    const { fleet, cluster, node } = await startFleet();
    const codeOf = (name: string, input: unknown = 1): Promise<unknown> =>
      cluster.settle(
        node.bus.request(`/device/p/a/command/${name}`, input).then(
          () => 'replied',
          (error: unknown) => readField(error, 'code'),
        ),
      );
    const device = fleet.connect('n2', 'p/a').publish('report', {});
    await cluster.pass(100);
    const unsubscribed = await codeOf('fan');
    device.subscribe();
    assert.deepEqual(
      [unsubscribed, await codeOf('fan', Uint8Array.of(1)), await codeOf('fan', new Map()), await codeOf('hang-up')],
      ['unavailable', 'invalid-value', 'invalid-value', 'link-lost'],
    );
  });

  it('are queued for an hour or up to 30 days, are listed, and can be replaced by one that expires immediately', async () => {
    const { fleet, cluster, node, devices } = await startFleet();
    const keep = (name: string, options = {}): Promise<unknown> =>
      cluster.settle(endOf(devices.command('p/a', name, name, { ifOffline: 'keep', ...options })));
    await keep('fan');
    await keep('bell', { keep: '30d' });
    assert.throws(() => planCommand('fan', 1, { ifOffline: 'keep', keep: '31d' }), { code: 'invalid-options' });
    const { kept = [] } = await cluster.settle(devices.get('p/a'));
    assert.deepEqual(
      kept.map(({ name, untilMs }) => `${name} ${Math.round((untilMs - node.parts.clock.wallMs()) / 3_600_000)}`),
      ['fan 1', 'bell 720'],
    );
    assert.equal(await keep('fan', { keep: '1ms' }), 'kept');
    fleet.connect('n2', 'p/a').subscribe();
    await cluster.pass(3000);
    assert.deepEqual(fleet.received, ['bell']);
  });

  it('can be cancelled on any node while they are queued, and are then never sent', async () => {
    const { fleet, cluster, node, devices } = await startFleet();
    const results = watchTopics(node, '/device/p/a/command-result');
    const keep = async (name: string): Promise<string> =>
      String(readField(await cluster.settle(devices.command('p/a', name, name, { ifOffline: 'keep' })), 'id'));
    const cancel = (id: string): Promise<boolean> => cluster.settle(cluster.node('n3').devices.cancel('p/a', id));
    const [fan, bell] = [await keep('fan'), await keep('bell')];
    assert.deepEqual([await cancel(fan), await cancel(fan), await cancel('other')], [true, true, false]);
    assert.equal(await cluster.settle(endOf(devices.result('p/a', fan))), 'cancelled');
    fleet.connect('n2', 'p/a').subscribe();
    await cluster.pass(3000);
    assert.deepEqual([fleet.received, await cancel(bell)], [['bell'], false]);
    assert.deepEqual(
      results.map(({ reason, status }) => reason ?? status),
      ['cancelled', 'replied'],
    );
  });

  it('are cancelled during an attempt only if that attempt does not reach the device', async () => {
    for (const isFetched of [false, true]) {
      const { fleet, cluster, devices } = await startFleet();
      const kept = await cluster.settle(devices.command('p/a', 'fan', 1, { ifOffline: 'keep' }));
      const device = fleet.connect('n2', 'p/a');
      const send = device.send.bind(device);
      let release: (() => void) | undefined;
      const held = new Promise<void>((resolve) => void (release = resolve));
      device.send = async (message) => {
        await held;
        if (!isFetched) throw new ClusterError('unavailable', 'not fetched');
        return send(message);
      };
      device.subscribe();
      await cluster.pass(2000);
      const cancelling = devices.cancel('p/a', String(readField(kept, 'id')));
      await cluster.pass(500);
      release?.();
      assert.equal(await cluster.settle(cancelling), !isFetched);
      device.send = send;
      await cluster.pass(12_000);
      assert.equal(fleet.received.length, Number(isFetched));
    }
  });

  it('accept a multi-part reply, even from a second client on another node', async () => {
    const { fleet, cluster, devices } = await startFleet();
    const device = fleet.connect('n2', 'p/a').subscribe();
    let id: unknown;
    device.send = async ({ payload }) => void (id = readField(JSON.parse(Buffer.from(payload).toString()), 'id'));
    const ask = async (from: Pick<typeof device, 'publish'>, ...parts: object[]): Promise<unknown> => {
      const result = devices.command('p/a', 'log').then((one) => readField(one, 'output'), String);
      await cluster.pass(500);
      for (const part of parts) from.publish('reply', { id, ...part });
      return cluster.settle(result);
    };
    const first = { output: 'a', more: true };
    assert.deepEqual(await ask(device, first, { output: 'b', more: true }, { output: 'c' }), ['a', 'b', 'c']);
    assert.deepEqual(await ask(device, first, {}), ['a']);
    const second = new SimDevice(fleet, cluster.node('n3'), 'p/a');
    fleet.accept('n3', {
      clientId: 'second',
      remote: second.remote,
      user: undefined,
      allows: () => true,
      listen: (handlers) => second.listen(handlers),
      send: (message) => second.send(message),
      close: (end) => second.close(end),
    });
    assert.deepEqual(await ask(second, first, { output: 'b' }), ['a', 'b']);
    assert.match(String(await ask(device, first, { error: 'disk' })), /refused.*disk/);
    assert.match(String(await ask(device, first)), /no-answer/);
    const large = Array.from({ length: 30 }, () => ({ output: 'x'.repeat(50_000), more: true }));
    assert.match(String(await ask(device, ...large)), /unknown-answer: .*its parts take more than/);
  });

  for (const [policy, end, warningCount] of [
    [{ replyParts: false }, 'page 1', 0],
    [{}, 'deadline-exceeded', 1],
    [{ replyParts: true }, 'deadline-exceeded', 0],
  ] as const) {
    it(`end with ${end} after a single reply with the more flag, for the product ${JSON.stringify(policy)}`, async () => {
      const warnings: string[] = [];
      const logger = { ...silentLogger, warn: (...line: unknown[]) => void warnings.push(JSON.stringify(line)) };
      const { fleet, cluster, devices } = await startFleet({ policy, options: { logger } });
      const device = fleet.connect('n2', 'p/a').subscribe();
      device.send = async ({ payload }) => {
        const id = readField(JSON.parse(Buffer.from(payload).toString()), 'id');
        device.publish('reply', { id, output: 'page 1', more: true });
      };
      const ask = (): Promise<unknown> =>
        devices.command('p/a', 'log').then(
          (one) => readField(one, 'output'),
          (error: unknown) => readField(error, 'code'),
        );
      assert.deepEqual(await cluster.settle(Promise.all([ask(), ask()])), [end, end]);
      await cluster.pass(1000);
      assert.equal(warnings.filter((line) => line.includes('replyParts: false')).length, warningCount);
    });
  }

  it('are refused as overloaded when too many are queued', async () => {
    const { cluster, devices } = await startFleet();
    const ends: unknown[] = [];
    for (let at = 0; at <= 16; at += 1) {
      ends.push(await cluster.settle(endOf(devices.command('p/a', `c${at}`, 1, { ifOffline: 'keep' }))));
    }
    assert.deepEqual(ends.slice(15), ['kept', 'overloaded']);
  });

  it('accept durations with units', () => {
    const { order, keepMs } = planCommand('fan', 1, { timeout: '2s', ifOffline: 'keep', keep: '3h' });
    assert.deepEqual([order.timeoutMs, keepMs], [2000, 10_800_000]);
    assert.throws(() => planCommand('fan', 1, { timeout: '2s', timeoutMs: 5 }), { code: 'invalid-options' });
  });

  it('also work as bus requests, and a hanging node does not mask the error of the device', async () => {
    const { fleet, cluster, node } = await startFleet();
    fleet.connect('n2', 'p/a').subscribe();
    const { value, source } = await cluster.settle(node.bus.request('/device/p/a/command/fan', 1));
    assert.deepEqual([value, source], [1, 'n2']);
    await assert.rejects(cluster.settle(node.bus.request('/device/p/b/command/fan', 1), 50), { code: 'no-responders' });
    cluster.kill('n3', 'silent');
    await assert.rejects(cluster.settle(node.bus.request('/device/p/a/command/refuse', 'no')), { code: 'remote' });
  });

  it('fail with no-responders for a device that is not connected, even while a gateway is stalled', async () => {
    const { fleet, cluster, node } = await startFleet();
    fleet.connect('n2', 'p/a').subscribe();
    cluster.kill('n3', 'silent');
    const request = (topic: string): Promise<unknown> => cluster.settle(node.bus.request(topic, 1, { timeoutMs: 100 }));
    await assert.rejects(request('/device/p/b/command/fan'), (error) => {
      assert.ok(error instanceof ClusterError);
      assert.deepEqual([error.code, mayHaveRun(error)], ['no-responders', false]);
      assert.match(error.message, /n3 could not be asked/);
      return true;
    });
    await assert.rejects(request('/device/p/a/command/ignore'), { code: 'deadline-exceeded' });
  });

  it('are never sent after their request has failed with no-responders', async () => {
    const { fleet, cluster, node } = await startFleet();
    const device = fleet.connect('n2', 'p/a').subscribe();
    let sent = 0;
    device.send = async () => void (sent += 1);
    await cluster.pass(100);
    cluster.network.machine('n2').loop.pause(500);
    const request = node.bus.request('/device/p/a/command/fan', 1, { timeoutMs: 100 });
    await assert.rejects(cluster.settle(request), { code: 'no-responders' });
    await cluster.pass(2000);
    assert.equal(sent, 0);
  });

  it("reach a program's own responder on a node with a gateway", async () => {
    const { cluster, node } = await startFleet();
    cluster.node('n2').bus.respond('/device/{product}/{device}/command/{name}', () => 'mine');
    await cluster.pass(100);
    assert.equal((await cluster.settle(node.bus.request('/device/p/b/command/fan', 1))).value, 'mine');
  });

  it('are queued until the device returns; the newest of a name wins, and they outlive their sender', async () => {
    const { fleet, cluster, node, devices } = await startFleet();
    const results = watchTopics(node, '/device/p/a/command-result');
    const ids = [];
    for (const [name, input, keepMs] of [
      ['fan', 1, 60_000],
      ['light', 2, 60_000],
      ['fan', 3, 60_000],
      ['bell', 4, 500],
    ] as const) {
      const kept = await cluster.settle(
        cluster.node('n3').devices.command('p/a', name, input, { ifOffline: 'keep', keepMs }),
      );
      assert.equal(kept.status, 'kept');
      ids.push(kept.id);
    }
    cluster.kill('n3', 'reset');
    await cluster.pass(10_000);
    const device = fleet.connect('n2', 'p/a').publish('report', {});
    await cluster.pass(300);
    device.subscribe();
    const ends = await cluster.settle(Promise.all(ids.map((id) => endOf(devices.result('p/a', id)))));
    assert.deepEqual(ends, ['replaced', 'replied', 'replied', 'expired']);
    assert.deepEqual([fleet.received, results.length], [[2, 3], 4]);
  });

  it('are queued on each side of a partition, so a device that visits both gets one twice @slow', async () => {
    const { fleet, cluster, node, devices } = await startFleet();
    await cluster.settle(devices.command('p/a', 'fan', 1, { ifOffline: 'keep' }));
    const { owner = '' } = (await placementOf(node)).explain('devices', 'p/a');
    const others = cluster.running.filter((name) => name !== owner);
    cluster.network.faults.partition([owner], others);
    await cluster.pass(45_000);
    for (const name of [owner, ...others]) {
      const device = fleet.connect(name, 'p/a').subscribe();
      await cluster.pass(1000);
      device.close('left');
    }
    assert.deepEqual(fleet.received, [1, 1]);
  });

  it('reach all devices with a label, with one outcome each @slow', async () => {
    const { fleet, cluster, devices } = await startFleet();
    const puts = Array.from({ length: 1200 }, (_, index) => {
      if (index > 0) fleet.connect(`n${1 + (index % 3)}`, `p/${index}`).subscribe();
      return devices.put(`p/${index}`, { labels: { site: index % 2 === 0 ? 'north' : 'south' } });
    });
    await cluster.settle(Promise.all(puts));
    const outcomes = await cluster.settle(collect(devices.commandAll({ labels: { site: 'north' } }, 'fan', 1)));
    assert.deepEqual([new Set(outcomes.map(({ device }) => device)).size, fleet.received.length], [600, 599]);
    assert.deepEqual(
      outcomes.filter(({ status }) => status === 'failed').map(({ device }) => device),
      ['p/0'],
    );
    await assert.rejects(collect(devices.commandAll({ label: 'x' } as never, 'fan')), { code: 'invalid-options' });
  });
});
