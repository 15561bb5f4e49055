import assert from 'node:assert/strict';
import { loadDeviceProtocol } from '../../../src/features/devices/products/load-protocol.ts';
import { FakeClient } from '../devices/fake-client.ts';
import { RolloutSite } from './rollout-site.ts';

const url = /^http:\/\/files\.test\/[\w-]{32}\/lamp\.bin$/;

/** A rollout, and one connection that speaks the real protocol. */
async function start(protocol: string, clientId: string, user?: string) {
  const loaded = await loadDeviceProtocol(protocol, { clock: { wallMs: () => 1_767_607_200_000 } });
  const site = await RolloutSite.start(['a'], loaded, { files: { url: 'http://files.test' } });
  const client = Object.assign(new FakeClient(clientId), { user });
  site.fleet.accept('a', client);
  /** Waits for the next message to the device. */
  const hear = async (topic: string): Promise<string> => {
    await site.plant.until(() => client.sent.length > 0);
    const message = client.sent.shift();
    assert.equal(message?.topic, topic);
    return message.text;
  };
  const say = async (topic: string, value: unknown): Promise<string | undefined> => {
    client.say(topic, value);
    await site.plant.pass(100);
    return (await site.show())[1];
  };
  return { site, client, hear, say };
}

const [telemetry, attributes] = ['v1/devices/me/telemetry', 'v1/devices/me/attributes'];

async function startDownload(): ReturnType<typeof start> {
  const started = await start('thingsboard', 'd', 'lamp/d');
  started.client.ask(attributes);
  started.client.say(telemetry, { current_fw_version: '1' });
  await started.site.apply({ protocol: 'thingsboard' }, 0);
  await started.hear(attributes);
  assert.equal(await started.say(telemetry, { fw_state: 'DOWNLOADING' }), 'd downloading');
  return started;
}

describe('features/rollouts/firmware-dialects', () => {
  it('uses the JetLinks firmware messages, also with a device that pulls its update', async () => {
    const { site, client, hear, say } = await start('jetlinks', 'd');
    client.ask('/lamp/d/#');
    client.say('/lamp/d/properties/report', { properties: { lit: true } });
    await site.apply({ protocol: 'jetlinks' }, 0);
    const read = JSON.parse(await hear('/lamp/d/firmware/read'));
    await say('/lamp/d/firmware/read/reply', { messageId: read.messageId, success: true, version: '1' });
    const order = JSON.parse(await hear('/lamp/d/firmware/upgrade'));
    assert.match(order.url, url);
    assert.deepEqual([order.version, order.signMethod, order.sign.length, order.size], ['2', 'SHA256', 64, 3]);
    await say('/lamp/d/firmware/upgrade/reply', { messageId: order.messageId, success: true });
    const progress = '/lamp/d/firmware/upgrade/progress';
    assert.equal(
      await say(progress, { progress: 40, complete: false, success: false, version: '2' }),
      'd downloading 40',
    );
    await say('/lamp/d/firmware/pull', { messageId: 'm7', currentVersion: '1' });
    const answer = JSON.parse(await hear('/lamp/d/firmware/pull/reply'));
    assert.deepEqual([answer.messageId, answer.sign], ['m7', order.sign]);
    assert.equal(await say(progress, { complete: true, success: false, version: '1' }), 'd downloading 40');
    assert.equal(await say(progress, { progress: 100, complete: true, success: true }), 'd installing 100');
    assert.equal(await say(progress, { complete: true, success: false, errorReason: 'no room' }), 'd failed no room');
    assert.equal(await say('/lamp/d/firmware/report', { version: '2' }), 'd done');
  });

  it('writes the shared attributes of ThingsBoard, and reads its telemetry @slow', async () => {
    const { site, client, hear, say } = await start('thingsboard', 'd', 'lamp/d');
    client.ask('v1/devices/me/attributes');
    client.say(telemetry, { current_fw_version: '1', fw_state: 'FAILED', fw_error: 'long ago' });
    await site.apply({ protocol: 'thingsboard', title: 'lamp' }, 0);
    const { fw_checksum: checksum, ...rest } = JSON.parse(await hear('v1/devices/me/attributes'));
    assert.equal(checksum, (await site.plant.settle(site.plant.node('a').files.info('lamp.bin'))).sha256);
    assert.deepEqual(rest, {
      fw_title: 'lamp',
      fw_version: '2',
      fw_tag: 'lamp 2',
      fw_size: 3,
      fw_checksum_algorithm: 'SHA256',
    });
    await site.plant.pass(4000);
    assert.equal(await say(telemetry, { fw_state: 'DOWNLOADING' }), 'd downloading');
    assert.equal(await say(telemetry, { fw_state: 'VERIFIED' }), 'd installing');
    assert.equal(await say(telemetry, { fw_state: 'UPDATED', current_fw_version: '2' }), 'd done');
  });

  it('holds back desired values for a ThingsBoard device until its update has ended', async () => {
    const { site, client, hear, say } = await startDownload();
    await site.plant.settle(site.plant.node('a').devices.want('lamp/d', { limit: 80 }));
    await site.plant.pass(20_000);
    assert.deepEqual(client.sent, []);
    assert.equal(await say(telemetry, { fw_state: 'UPDATED', current_fw_version: '2' }), 'd done');
    assert.equal(await hear(attributes), '{"limit":80}');
  });

  it('counts a ThingsBoard failure without a reason only if the device does not retry', async () => {
    const { site, say } = await startDownload();
    await say(telemetry, { fw_state: 'DOWNLOADED' });
    await say(telemetry, { fw_state: 'FAILED' });
    await say(telemetry, { fw_state: 'DOWNLOADING' });
    await site.plant.pass(40_000);
    assert.equal(await say(telemetry, { fw_state: 'FAILED' }), 'd downloading');
    await site.plant.pass(12_000);
    assert.equal((await site.show())[1], 'd failed the device gave no reason');
  });

  it('counts a ThingsBoard failure with a reason immediately', async () => {
    const { say } = await startDownload();
    assert.equal(await say(telemetry, { fw_state: 'FAILED', fw_error: 'no room' }), 'd failed no room');
  });

  for (const goesOn of [false, true]) {
    const title = goesOn ? 'repeats no order if a download goes on' : 'repeats the order once if a download ends';
    it(`${title} after a ThingsBoard device has reconnected`, async () => {
      const { site, client } = await startDownload();
      await site.plant.pass(40_000);
      assert.deepEqual(client.sent, []);
      client.end('lost');
      await site.plant.pass(2000);
      const again = new FakeClient('d');
      Object.assign(again, { user: 'lamp/d' });
      site.fleet.accept('a', again);
      again.ask(attributes);
      await site.plant.pass(5000);
      if (goesOn) again.say('v2/fw/request/1/chunk/1', '1');
      await site.plant.pass(100_000);
      assert.deepEqual(
        again.sent.map(({ topic }) => topic),
        [goesOn ? 'v2/fw/response/1/chunk/1' : attributes],
      );
    });
  }

  it('starts a Tasmota upgrade only if the device has stored the URL, and waits past the minimal build @slow', async () => {
    const { site, client, hear, say } = await start('tasmota', 'd');
    client.ask('cmnd/d/#');
    client.say('tele/d/LWT', 'Online');
    await site.apply({ product: 'tasmota', protocol: 'tasmota', version: '14.3.0', failedMax: '100%' }, 0);
    const hearAddress = async (): Promise<string> => {
      assert.equal(await hear('cmnd/d/Status'), '2');
      await say('stat/d/STATUS2', { StatusFWR: { Version: '14.2.0(release-tasmota)' } });
      return hear('cmnd/d/OtaUrl');
    };
    assert.match(await hearAddress(), url);
    assert.match(String(await say('stat/d/RESULT', { OtaUrl: 'http://other.test/a.bin' })), /d failed it has not kept/);
    await site.plant.settle(site.rollouts.retry('two', { device: 'tasmota/d' }));
    await say('stat/d/RESULT', { OtaUrl: await hearAddress() });
    assert.equal(await hear('cmnd/d/Upgrade'), '1');
    assert.equal(await say('stat/d/RESULT', { Upgrade: 'Version 14.2.0 from http://files.test' }), 'd downloading');
    assert.equal(await say('stat/d/UPGRADE', { Upgrade: 'Successful. Restarting' }), 'd installing');
    assert.equal(await say('tele/d/INFO1', { Info1: { Version: '14.3.0(release-minimal)' } }), 'd installing');
    assert.equal(await say('tele/d/INFO1', { Info1: { Version: '14.3.0(release-tasmota)' } }), 'd done');
  });

  it('calls Shelly.Update, and queries the version afterwards @slow', async () => {
    const { site, client, hear, say } = await start('shelly', 'd');
    const answer = async (method: string, result: unknown): Promise<{ url: string }> => {
      const call = JSON.parse(await hear('d/rpc'));
      assert.equal(call.method, method);
      await say(`${call.src}/rpc`, { id: call.id, result });
      return call.params;
    };
    const notify = (event: object) =>
      say('d/events/rpc', { method: 'NotifyEvent', params: { events: [{ component: 'sys', ...event }] } });
    client.ask('d/rpc');
    client.say('d/online', true);
    await site.apply({ product: 'shelly', protocol: 'shelly', version: '1.4.4' }, 0);
    await answer('Shelly.GetDeviceInfo', { ver: '1.4.2' });
    assert.match((await answer('Shelly.Update', null)).url, url);
    assert.equal(await notify({ event: 'ota_progress', progress_percent: 99 }), 'd downloading 99');
    assert.equal(await notify({ event: 'ota_success' }), 'd installing');
    await answer('Shelly.GetDeviceInfo', { ver: '1.4.4' });
    assert.equal((await site.show())[1], 'd done');
  });
});
