import { deepEqual, equal, match } from 'node:assert/strict';
import * as fc from 'fast-check';
import { loadDeviceProtocol } from '../../../../../src/features/devices/products/load-protocol.ts';
import { type Message, RetainingBroker } from './retaining-broker.ts';
import { Site } from './site.ts';

interface Example {
  /** `@` becomes the number of the round, so that each order has new devices. */
  readonly retained: readonly Message[];
  readonly devices: Readonly<Record<string, readonly [state: string, properties: object]>>;
}

const runs = { seed: Number(process.env['FUZZ_SEED'] ?? 1), numRuns: 12 };
const hub = { topic: 'hub@' };
/** A payload of Sparkplug with the metric `t`, an Int32 of 5. All its bytes are ASCII. */
const metric = '\x12\x07\x0A\x01t\x20\x03\x50\x05';
const examples: Readonly<Record<string, Example>> = {
  tasmota: {
    retained: [
      ['tele/dead@/LWT', 'Offline'],
      ['stat/dead@/POWER', 'ON'],
      ['tele/dead@/STATE', { POWER: 'OFF', Dimmer: 4 }],
      ['tele/dead@/INFO1', { Module: 'plug' }],
      ['up@/tele/LWT', 'Online'],
      ['stat/quiet@/POWER', 'ON'],
    ],
    devices: {
      'dead@': ['offline', { POWER: 'ON', Dimmer: 4 }],
      'up@': ['online', {}],
      'quiet@': ['unknown', { POWER: 'ON' }],
    },
  },
  shelly: {
    retained: [
      ['shellies/dead@/online', 'false'],
      ['shellies/dead@/relay/0', 'on'],
      ['shellies/dead@/input_event/0', { event: 'S', event_cnt: 3 }],
      ['up@/online', 'true'],
      ['up@/status/switch:0', { output: false, apower: 0 }],
      ['up@/events/rpc', { method: 'NotifyStatus', params: { 'switch:0': { output: true } } }],
    ],
    devices: {
      'dead@': ['offline', { relay_0: true }],
      'up@': ['online', { 'switch:0': { output: true, apower: 0 } }],
    },
  },
  'zigbee2mqtt:up@ zigbee2mqtt:dead@': {
    retained: [
      ['dead@/bridge/state', { state: 'offline' }],
      ['dead@/lamp@/availability', { state: 'online' }],
      ['dead@/lamp@', { state: 'ON', action: 'single' }],
      ['up@/bridge/state', 'online'],
      ['up@/bridge/devices', ['plug@', 'lost@'].map((name) => ({ friendly_name: name, type: 'Router' }))],
      ['up@/lost@/availability', 'offline'],
    ],
    devices: {
      'dead@/bridge': ['offline', {}],
      'lamp@': ['offline', { state: 'ON', action: 'single' }],
      'plug@': ['online', {}],
      'lost@': ['offline', {}],
    },
  },
  'things-stack': {
    retained: [
      ['v3/a/devices/d@/up', { uplink_message: { decoded_payload: { t: 1 } } }],
      ['v3/b/devices/d@/up', { uplink_message: {} }],
      ['v3/a/devices/d@/join', { end_device_ids: {} }],
    ],
    devices: { 'd@': ['unknown', { t: 1 }] },
  },
  chirpstack: {
    retained: [
      ['application/a/device/d@/event/up', { object: { t: 1 } }],
      ['application/a/device/d@/event/status', { margin: 7, batteryLevel: 80 }],
      ['application/a/device/d@/event/join', {}],
    ],
    devices: { 'd@': ['unknown', { t: 1, margin: 7, batteryLevel: 80 }] },
  },
  json: {
    retained: [
      ['json/d@/report', { t: 1 }],
      ['json/d@/event/leak', {}],
    ],
    devices: { 'd@': ['unknown', { t: 1 }] },
  },
  jetlinks: {
    retained: [
      ['/jetlinks/d@/online', {}],
      ['/jetlinks/d@/offline', {}],
      ['/jetlinks/d@/properties/report', { properties: { t: 1 } }],
    ],
    devices: { 'd@': ['offline', { t: 1 }] },
  },
  // Only a live birth counts.
  sparkplug: {
    retained: [
      ['spBv1.0/sparkplug/NBIRTH/n@', metric],
      ['spBv1.0/sparkplug/DBIRTH/n@/d', metric],
      ['spBv1.0/sparkplug/DDATA/n@/d', metric],
      ['spBv1.0/sparkplug/NDEATH/n@', metric],
    ],
    devices: { 'n@': ['unknown', {}], 'n@/d': ['unknown', {}] },
  },
  // Its topics do not name their sender, so on another broker they belong to no device.
  thingsboard: {
    retained: [
      ['v1/gateway/connect', { device: 'd@', type: 'thingsboard' }],
      ['v1/gateway/telemetry', { 'd@': [{ t: 1 }] }],
      ['v1/gateway/disconnect', { device: 'd@' }],
      ['v1/devices/me/telemetry', { t: 2 }],
    ],
    devices: { 'd@': ['unknown', {}] },
  },
  homeassistant: {
    retained: [
      ['homeassistant/sensor/up@/e/config', { stat_t: 'up@/e', avty: [hub] }],
      ['homeassistant/switch/up@/e/config', { stat_t: 'up@/on', avty: [hub] }],
      ['homeassistant/sensor/dead@/t/config', { stat_t: 'dead@/t', avty: [hub, { t: 'dead@/up' }] }],
      ['homeassistant/device_automation/up@/push/config', { t: 'up@/e' }],
      ['hub@', 'online'],
      ['dead@/up', 'offline'],
      ['dead@/t', '21'],
      ['up@/e', '5'],
      ['up@/on', 'ON'],
    ],
    devices: { 'up@': ['online', { e: true, e_sensor: 5 }], 'dead@': ['offline', { t: 21 }] },
  },
};

async function open(...others: readonly string[]) {
  const [site, broker] = [await Site.open(...others), new RetainingBroker()];
  await site.serve(1883, broker.accept);
  const events: string[] = [];
  site.node('a').bus.subscribe('/device/*/*/message/**', ({ topic }) => void events.push(topic));
  const listen = async (names: string, retained: readonly Message[]) => {
    broker.retained = retained;
    return site.listen({ connect: 'mqtt://field', protocol: await loadDeviceProtocol(names.split(' ')) }, others[0]);
  };
  const look = async (device: string): Promise<unknown[]> => {
    const { devices } = site.node('a');
    return [(await site.settle(devices.get(device))).state, (await site.settle(devices.read(device))).properties];
  };
  const send = async (message: Message, retain = false): Promise<void> => {
    broker.publish(message, retain);
    await site.pass(2500);
  };
  return { site, broker, events, listen, look, send };
}

describe('retained messages of another broker', function suite() {
  this.timeout(120_000);

  for (const [names, example] of Object.entries(examples)) {
    const product = names.replace(/:.*/, '');
    it(`produce the same state in any order, and no event: ${product}${product === 'tasmota' ? '' : ' @slow'}`, async () => {
      const { site, events, listen, look } = await open();
      const orders = fc.shuffledSubarray([...example.retained], { minLength: example.retained.length });
      for (const [round, order] of (await fc.sample(orders, runs)).entries()) {
        const fill = <Value>(value: Value): Value => JSON.parse(JSON.stringify(value).replaceAll('@', `${round}`));
        const listener = await listen(fill(names), fill(order));
        for (const [id, expected] of Object.entries(fill(example.devices))) {
          deepEqual(await look(`${product}/${id}`), expected, `${id} after ${order.map(([topic]) => topic).join(' ')}`);
        }
        await site.settle(listener.stop());
      }
      deepEqual(events, []);
    });
  }

  for (const others of [[], ['b']]) {
    it(`apply until a live message arrives, and never override it, on ${others.length + 1} nodes`, async () => {
      const { listen, look, send, events } = await open(...others);
      const retained: Message[] = [
        ['tele/p/LWT', 'Offline'],
        ['stat/p/POWER', 'ON'],
      ];
      await listen('tasmota', retained);
      deepEqual(await look('tasmota/p'), ['offline', { POWER: 'ON' }]);
      await send(['stat/p/POWER', 'OFF']);
      for (const message of retained) await send(message, true);
      deepEqual([await look('tasmota/p'), events.length], [['online', { POWER: 'OFF' }], 1]);
      await send(['tele/p/LWT', 'Offline']);
      await send(['tele/p/LWT', 'Online'], true);
      deepEqual(await look('tasmota/p'), ['offline', { POWER: 'OFF' }]);
    });

    it(`make the listed Zigbee2MQTT devices follow the state of their bridge, on ${others.length + 1} nodes`, async () => {
      const { site, listen, send } = await open(...others);
      const list = ['lamp', 'gone'].map((name) => ({ friendly_name: name, type: 'Router' }));
      const states = async () => [await site.state('zigbee2mqtt/lamp'), await site.state('zigbee2mqtt/gone')];
      await listen('zigbee2mqtt', [['zigbee2mqtt/bridge/devices', list]]);
      await send(['zigbee2mqtt/bridge/state', 'online']);
      await send(['zigbee2mqtt/gone/availability', 'offline']);
      await send(['zigbee2mqtt/bridge/state', 'offline']);
      deepEqual(await states(), ['offline', 'offline']);
      await send(['zigbee2mqtt/bridge/state', 'online']);
      await send(['zigbee2mqtt/bridge/devices', list]);
      deepEqual(await states(), ['online', 'offline']);
      equal(await (await site.command('zigbee2mqtt/lamp', 'state', 'ON', { wait: 'sent' }))(), 'sent');
    });

    it(`are updated by partial reports and by reports with unusual timestamps, on ${others.length + 1} nodes`, async () => {
      const { site, broker, listen, look, send } = await open(...others);
      await listen('shelly jetlinks', [['s/status/switch:0', { output: false, energy: { total: 1, today: 1 } }]]);
      for (const change of [{ output: true }, { energy: { total: 2 } }]) {
        await send(['s/events/rpc', { method: 'NotifyStatus', params: { 'switch:0': change } }]);
      }
      deepEqual(await look('shelly/s'), ['online', { 'switch:0': { output: true, energy: { total: 2, today: 1 } } }]);
      await send(['s/status/switch:0', { output: false }]);
      deepEqual(await look('shelly/s'), ['online', { 'switch:0': { output: false } }]);
      const nowMs = (): number => site.node('a').parts.clock.wallMs();
      for (const [t, timeOf] of [nowMs, () => Math.floor(nowMs() / 1000), () => nowMs() * 1000, () => 4711].entries()) {
        await send(['/p/d/properties/report', { timestamp: timeOf(), properties: { t } }]);
        deepEqual(await look('p/d'), ['online', { t }]);
      }
      broker.publish(['/p/d/properties/report', { properties: { t: 8 } }]);
      await send(['/p/d/properties/report', { timestamp: Math.floor((nowMs() + 5) / 1000), properties: { t: 9 } }]);
      deepEqual(await look('p/d'), ['online', { t: 9 }]);
      match(JSON.stringify(await site.settle(site.node('a').devices.log('p/d'))), /its clock is not set/);
    });
  }

  it('are all read through a temporary connection, even if they overflow the queue of the broker', async () => {
    const { site, broker, listen, look } = await open();
    broker.queueMax = 120;
    await listen(
      'tasmota',
      Array.from({ length: 150 }, (_, at) => [`stat/p${at}/POWER`, 'ON']),
    );
    await site.pass(12_000);
    deepEqual([await look('tasmota/p149'), broker.clients.size], [['unknown', { POWER: 'ON' }], 1]);
  });

  it('are requested within the filters of the listener, until the broker refuses', async () => {
    const { site, broker, listen } = await open();
    broker.subscribesMax = 2;
    const retained = Array.from({ length: 1000 }, (_, at): Message => [`other/p${at}`, '']);
    await listen('zigbee2mqtt', retained);
    await site.pass(12_000);
    const foreign = broker.subscribes.flat().filter((filter) => !filter.startsWith('zigbee2mqtt'));
    deepEqual([broker.subscribes.length, foreign, broker.clients.size], [3, [], 1]);
  });

  it('are read outside the shared subscription, and only for a limited time', async () => {
    const { site, broker } = await open();
    broker.retained = Array.from({ length: 100 }, (_, at) => [`other/p${at}`, '']);
    await site.listen({ connect: 'mqtt://field', protocol: await loadDeviceProtocol(['json']), share: 'g' });
    for (let round = 0; round < 160; round += 1) {
      broker.publish(['other/p', ''], true);
      await site.pass(4000);
    }
    const areShared = broker.subscribes.map((filters) => filters.some((filter) => filter.startsWith('$share/')));
    deepEqual([areShared, broker.clients.size], [[true, false], 1]);
  });
});
