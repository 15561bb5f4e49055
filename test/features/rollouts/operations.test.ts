import assert from 'node:assert/strict';
import { textToBytes } from '../../../src/base/text.ts';
import type { RolloutStatus } from '../../../src/features/rollouts/api.ts';
import { makeCommandLine } from '../../cli/cli-fixture.ts';
import { key, publish, subscribe, TenantSite } from '../../cluster/access/tenant-site.ts';
import type { RawClient } from '../broker/gateway/mqtt-fixture.ts';

describe('the rollout operations', function operations() {
  this.timeout(60_000);
  let site: TenantSite;
  const lamps = new Map<string, RawClient>();
  const rollout = (more: string): string => `{ kind: rollout, product: lamp, file: lamp.bin, waves: all, ${more} }`;

  // The operator and both tenants have a device and a rollout of the same name. Only zeta has no file.
  before(async () => {
    site = await TenantSite.start();
    for (const name of ['lamp.bin', 'tenant--acme.lamp.bin']) {
      await site.loading(site.node.files.put(name, textToBytes(name)));
    }
    await site.apply('root', `{ kind: account, name: north, key: ${key}, manage: [devices], devices: [site=north] }`);
    for (const user of ['root', 'admin@acme', 'admin@zeta']) {
      const client = await site.connect(user, 'l1');
      await subscribe(client, 'lamp/l1/command/#');
      await publish(client, 'lamp/l1/report', '{"firmware":"1"}');
      lamps.set(user, client);
      const applied = await site.apply(user, rollout(`name: two, version: of-${user.replace('admin@', '')}`));
      assert.equal(applied.status, 200, applied.text);
    }
    await site.plant.pass(2000);
  });

  it('let a tenant update only its own devices, with its own files', async () => {
    const orders = [...lamps.values()].map((client) =>
      client
        .take()
        .join()
        .match(/of-\w+|"size":\d+/g),
    );
    assert.deepEqual(orders, [['of-root', '"size":8'], ['of-acme', '"size":21'], null]);
    assert.match(await site.read('admin@zeta', 'rollouts/status?name=two'), /there is no file lamp.bin/);
    assert.equal(
      (await site.apply('admin@zeta', rollout('name: x, version: x').replace('lamp.bin', 'tenant--acme.lamp.bin')))
        .status,
      400,
    );
  });

  it('show a missing file in the status of the tenant', async () => {
    assert.match(await site.read('admin@zeta', 'resources/status'), /rollout\/two","state":"failed".*no file lamp.bin/);
    assert.doesNotMatch(await site.read('admin@acme', 'resources/status'), /failed/);
  });

  it('show a tenant only its own rollouts, with its own names', async () => {
    const texts = [
      await site.read('admin@acme', 'rollouts'),
      await site.read('admin@acme', 'rollouts/status?name=two'),
      String(await site.follow('admin@acme', 'rollouts/live?name=two')),
    ];
    for (const action of ['pause', 'resume', 'retry', 'cancel']) {
      texts.push(await site.read('admin@acme', `rollouts/${action}`, { name: 'two' }));
    }
    for (const text of texts) assert.deepEqual(text.match(/of-\w+|tenant--/g), ['of-acme'], text);
    assert.match(
      await site.read('admin@acme', 'rollouts/devices?name=two'),
      /^\{"devices":\[\{"device":"lamp\/l1"[^{]*$/,
    );
    assert.equal((await site.ask('admin@acme', 'rollouts/pause', { name: 'tenant--zeta.two' })).status, 404);
    await site.relay('admin@acme', 'rollouts/cancel', { name: 'tenant--zeta.two', scope: ['tenant--zeta.*'] });
    assert.deepEqual((await site.read('root', 'rollouts')).match(/running|cancelled/g), [
      'cancelled',
      'running',
      'running',
    ]);
  });

  it('let an account that is limited to some devices view and control only rollouts within them', async () => {
    for (const id of ['n1', 'n2']) {
      await site.read('root', 'devices/put', { device: `lamp/${id}`, entry: { labels: { site: 'north' } } });
    }
    await site.apply('root', rollout('name: north, version: "2", labels: { site: north }'));
    await site.read('root', 'devices/put', { device: 'lamp/n2', entry: { labels: { site: 'south' } } });
    assert.deepEqual((await site.read('north', 'rollouts')).match(/"name":"\w+"/g), ['"name":"north"']);
    assert.deepEqual((await site.read('north', 'rollouts/devices?name=north')).match(/lamp\/\w+/g), ['lamp/n1']);
    assert.match(await site.read('north', 'rollouts/pause', { name: 'north' }), /paused/);
    for (const method of ['status', 'devices', 'pause', 'resume', 'cancel', 'retry']) {
      const isView = method === 'status' || method === 'devices';
      const reply = await site.ask(
        'north',
        `rollouts/${method}${isView ? '?name=two' : ''}`,
        isView ? undefined : { name: 'two' },
      );
      assert.equal(reply.status, 404, reply.text);
      assert.match(
        (await site.relay('north', `rollouts/${method}`, { name: 'two', scope: ['*'] })).text,
        /there is no rollout two/,
      );
    }
    assert.equal((await site.apply('north', rollout('name: x, version: x'))).status, 403);
    assert.equal((await site.ask('root', 'rollouts/devices?name=two&limit=501')).status, 400);
  });

  it('let the watch command print each step, and fail after a halt, a cancel or a failed device', async () => {
    const { terminal, guest, run } = makeCommandLine();
    const status: RolloutStatus = JSON.parse(await site.read('root', 'rollouts/status?name=north'));
    for (const [state, failed, isFailure] of [
      ['done', 0, false],
      ['done', 1, true],
      ['halted', 0, true],
      ['cancelled', 0, true],
    ] as const) {
      guest.invokeStream = async function* watch() {
        yield* [status, { ...status, state, devices: { ...status.devices, failed } }];
      };
      assert.equal((await run('rollout', 'watch', 'north')) !== 0, isFailure);
    }
    assert.match(terminal.lines[0] ?? '', /^north {2}2 {2}paused {2}wave 1 of 1 {2}0 of 2 done, /);
  });
});
