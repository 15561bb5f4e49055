import { deepEqual } from 'node:assert/strict';
import { speak } from '../protocols/speaker.ts';

describe('the ChirpStack profile', () => {
  const base = 'application/a1/device/0102030405060708';
  const device = 'chirpstack/0102030405060708';

  it('reads uplinks with their timestamps, and sends downlinks', async () => {
    const { hear, command } = await speak('chirpstack');
    const time = '2024-07-18T09:34:15.775023242+00:00';
    deepEqual(hear(`${base}/event/up`, { time, fPort: 2, data: 'qg==', object: { t: 1 } }), [
      ['report', device, { t: 1 }, 1_721_295_255_775],
    ]);
    deepEqual(hear(`${base}/event/up`, { fPort: 2, data: 'qg==', object: null }), [
      ['report', device, { fPort: 2, data: 'qg==' }],
    ]);
    deepEqual(hear(`${base}/event/up`, { fPort: 0, data: '' }), [['online', device]]);
    deepEqual(hear(`${base}/event/status`, { margin: 6, batteryLevel: 75.5 }), [
      ['report', device, { margin: 6, batteryLevel: 75.5 }],
    ]);
    deepEqual(hear(`${base}/event/status`, { externalPowerSource: true }), [['report', device, { margin: 0 }]]);
    deepEqual(hear(`${base}/event/ack`, { acknowledged: true }), [['event', device, 'ack', { acknowledged: true }]]);
    deepEqual([hear(`${base}/event/txack`, {}), hear(`${base}/command/down`, {})], [[], []]);
    deepEqual(command(device, 'down', { fPort: 10, data: 'AQ==' }), [
      `${base}/command/down`,
      '{"fPort":10,"confirmed":false,"data":"AQ==","devEui":"0102030405060708"}',
      'none',
    ]);
  });
});
