import { deepEqual, equal, match, rejects } from 'node:assert/strict';
import { speak } from '../protocols/speaker.ts';

describe('built-in profiles', () => {
  // Messages from the page "MQTT" of Tasmota's documentation.
  it('tasmota reads telemetry, availability and results', async () => {
    const { hear } = await speak('tasmota');
    const sensor = { Time: '2017-02-16T10:13:52', DS18B20: { Temperature: 20.6 } };
    deepEqual(hear('tele/t/SENSOR', sensor), [['report', 'tasmota/t', sensor]]);
    deepEqual(hear('stat/t/RESULT', '{"POWER":"OFF"}'), [
      ['report', 'tasmota/t', { POWER: 'OFF' }],
      ['reply', 'tasmota/t', undefined, true, { POWER: 'OFF' }],
    ]);
    deepEqual(hear('stat/t/POWER', 'OFF'), [['report', 'tasmota/t', { POWER: 'OFF' }]]);
    deepEqual(hear('tele/t/POWER_LOW', 'ON'), [['event', 'tasmota/t', 'POWER_LOW', 'ON']]);
    deepEqual(
      [...hear('tele/t/LWT', 'Online'), ...hear('tele/t/LWT', 'Offline')],
      [
        ['online', 'tasmota/t'],
        ['offline', 'tasmota/t'],
      ],
    );
    deepEqual(hear('stat/t/RESULT', { Command: 'Unknown' }), [
      ['reply', 'tasmota/t', undefined, false, { Command: 'Unknown' }],
    ]);
    deepEqual(hear('stat/t/STATUS10', { StatusSNS: sensor })[0], ['report', 'tasmota/t', sensor]);
    deepEqual(hear('stat/t/STATUS6', { StatusMQT: {} }), [['reply', 'tasmota/t', undefined, true, { StatusMQT: {} }]]);
    deepEqual(hear('tele/t/SENSOR', ''), []);
  });

  it('tasmota reports each channel as a separate number, and keeps the list', async () => {
    const { hear } = await speak('tasmota');
    const sensor = { ENERGY: { Power: [23.5, 67], Voltage: 230 } };
    const report = ['report', 'tasmota/t', { ENERGY: { ...sensor.ENERGY, Power1: 23.5, Power2: 67 } }];
    deepEqual(hear('tele/t/SENSOR', sensor), [report]);
    deepEqual(hear('stat/t/STATUS10', { StatusSNS: sensor })[0], report);
  });

  it('keep the timestamp of a message, unless the clock of the device is not set', async () => {
    const { hear } = await speak(['things-stack', 'shelly']);
    const uplink = { received_at: '2026-01-05T09:00:00.123456789Z', uplink_message: { decoded_payload: { t: 1 } } };
    equal(hear('v3/farm/devices/d/up', uplink)[0]?.[3], Date.UTC(2026, 0, 5, 9, 0, 0, 123));
    for (const topic of ['s/events/rpc', 'shellies/s/events/rpc']) {
      const read = (ts: unknown) => hear(topic, { method: 'NotifyStatus', params: { ts, t: 1 } })[0]?.slice(2);
      deepEqual([1_767_600_000, 12.5, null].map(read), [[{ t: 1 }, 1_767_600_000], [{ t: 1 }], [{ t: 1 }]]);
    }
  });

  it('read JSON that ends with NUL bytes, as the JSON protocol does', async () => {
    const { hear } = await speak(['tasmota', 'json']);
    deepEqual(hear('tele/t/SENSOR', '{"t":1}\0'), [['report', 'tasmota/t', { t: 1 }]]);
    deepEqual(hear('p/d/report', '{"t":1}\0\0'), [['report', 'p/d', { t: 1 }]]);
    deepEqual(hear('p/d/report', '{"t":1}\0x'), [['payload-invalid', 'not JSON']]);
  });

  it('tasmota encodes commands, and a value cannot inject another one', async () => {
    const { command } = await speak('tasmota');
    deepEqual(command('tasmota/t', 'Power', 'TOGGLE'), ['cmnd/t/Power', 'TOGGLE', 'next']);
    deepEqual(command('tasmota/t', 'Power'), ['cmnd/t/Power', '', 'next']);
    deepEqual(command('tasmota/t', 'read'), ['cmnd/t/Status', '10', 'next']);
    deepEqual(command('tasmota/t', 'write', { Power: 'ON', Dimmer: 40 }), [
      'cmnd/t/Backlog',
      'Power ON; Dimmer 40',
      'none',
    ]);
    match(command('tasmota/t', 'write', { Power: 'ON; Reset 1' }).join(), /no command 'write' with this input/);
    match(command('tasmota/t', 'a/b').join(), /cannot be 'a\/b'/);
  });

  // Messages from the page "MQTT Topics and Messages" of Zigbee2MQTT's documentation.
  it('zigbee2mqtt treats devices as children of the bridge, and allows slashes in their names', async () => {
    const { hear, command, protocol } = await speak('zigbee2mqtt');
    const light = 'zigbee2mqtt/kitchen/floor_light';
    for (const state of [
      { temperature: 27.34, humidity: 44.72 },
      { occupancy: true },
      { state: 'ON', brightness: 215, color_temp: 325 },
    ]) {
      deepEqual(hear(light, state), [
        ['report', `${light} via bridge`, state],
        ['reply', `${light} via bridge`, undefined, true, state],
      ]);
    }
    deepEqual(hear(light, { action: 'single' })[1], ['event', `${light} via bridge`, 'single', { action: 'single' }]);
    deepEqual(hear(`${light}/availability`, { state: 'offline' }), [['offline', `${light} via bridge`]]);
    deepEqual(hear('zigbee2mqtt/bridge/state', 'online'), [['online', 'zigbee2mqtt/bridge']]);
    for (const topic of [`${light}/set`, `${light}/set/color`, `${light}/get`, 'zigbee2mqtt/bridge/info']) {
      deepEqual(hear(topic, { x: 1 }), []);
    }
    deepEqual(command(light, 'write', { state: 'ON' }), [`${light}/set`, '{"state":"ON"}', 'next']);
    equal(command(light, 'brightness', 9)[1], '{"brightness":9}');
    deepEqual(command(light, 'read', ['state']), [`${light}/get`, '{"state":""}', 'next']);
    deepEqual(command('zigbee2mqtt/bridge', 'permit_join', { value: true }), [
      'zigbee2mqtt/bridge/request/permit_join',
      '{"value":true,"transaction":"c1"}',
      'id',
    ]);
    const response = 'zigbee2mqtt/bridge/response/permit_join';
    deepEqual(hear(response, { data: { value: true }, status: 'ok', transaction: 23 }), [
      ['reply', 'zigbee2mqtt/bridge', '23', true, { value: true }],
    ]);
    deepEqual(hear(response, { data: {}, status: 'ok' }), []);
    deepEqual(protocol.filters, ['zigbee2mqtt/#']);
  });

  // NotifyStatus is the first example of the page "Notifications" of Shelly's documentation.
  it('shelly reads both generations on one connection, and sends commands in the format of each', async () => {
    const { hear, command } = await speak('shelly');
    const src = 'shellypro4pm-f008d1d8b8b8';
    const status = { 'switch:0': { id: 0, output: true, source: 'button' } };
    deepEqual(
      hear(`${src}/events/rpc`, {
        src,
        dst: 'user_1',
        method: 'NotifyStatus',
        params: { ts: 1631186545.04, ...status },
      }),
      [['report', `shelly/${src}`, status, 1631186545.04]],
    );
    deepEqual(hear('s2/status/switch:0', status['switch:0']), [['report', 'shelly/s2', status]]);
    const push = { component: 'input:0', event: 'single_push' };
    deepEqual(hear('s2/events/rpc', { method: 'NotifyEvent', params: { events: [push] } }), [
      ['event', 'shelly/s2', 'single_push', push],
    ]);
    deepEqual(hear('s2/online', 'false'), [['offline', 'shelly/s2']]);
    deepEqual(hear('shellies/s1/relay/0', 'on'), [['report', 'shelly/s1', { relay_0: true }]]);
    deepEqual(hear('shellies/s1/relay/0/power', '61.50'), [['report', 'shelly/s1', { relay_0_power: 61.5 }]]);
    deepEqual(hear('shellies/s1/input_event/0', { event: 'S' }), [
      ['event', 'shelly/s1', 'S', { event: 'S', channel: 0 }],
    ]);
    deepEqual(hear('shellies/s1/relay/0/command', 'on'), []);
    deepEqual(command('shelly/s1', 'relay/0', false), ['shellies/s1/relay/0/command', 'off', 'none']);
    deepEqual(command('shelly/s2', 'Switch.Set', { id: 0, on: true }), [
      's2/rpc',
      '{"id":"c1","src":"s2/scalebus","method":"Switch.Set","params":{"id":0,"on":true}}',
      'id',
    ]);
    deepEqual(hear('s2/scalebus/rpc', { id: 'c1', error: { code: -105 } }), [
      ['reply', 'shelly/s2', 'c1', false, { code: -105 }],
    ]);
  });

  it('things-stack sends a downlink to the application of the last uplink', async () => {
    const { hear, command } = await speak('things-stack');
    const base = 'v3/farm@ttn/devices/d1';
    const raw = { f_port: 2, frm_payload: 'AQI=' };
    deepEqual(hear(`${base}/up`, { uplink_message: raw }), [['report', 'things-stack/d1', raw]]);
    deepEqual(hear(`${base}/up`, { uplink_message: { ...raw, decoded_payload: { t: 1 } } }), [
      ['report', 'things-stack/d1', { t: 1 }],
    ]);
    deepEqual(command('things-stack/d1', 'push', raw), [
      `${base}/down/push`,
      JSON.stringify({ downlinks: [{ ...raw, correlation_ids: ['scalebus:c1'] }] }),
      'id',
    ]);
    const downlink = { correlation_ids: ['as:1', 'scalebus:c1'] };
    deepEqual(hear(`${base}/down/queued`, { downlink_queued: downlink }), [
      ['reply', 'things-stack/d1', 'c1', true, 'queued'],
    ]);
    deepEqual(hear(`${base}/down/failed`, { downlink_failed: { downlink, error: { name: 'x' } } })[1], [
      'reply',
      'things-stack/d1',
      'c1',
      false,
      { name: 'x' },
    ]);
  });

  it('tasmota reads the other common FullTopic, and any configured one', async () => {
    const usual = await speak('tasmota');
    deepEqual(usual.hear('t/tele/LWT', 'Connecté'), [['online', 'tasmota/t']]);
    equal(usual.command('tasmota/t', 'Power', 'ON')[0], 't/cmnd/Power');
    for (const topic of ['boiler/tele/report', 'home/stat/door']) {
      match(usual.hear(topic, '{}').join(), /^topic-invalid/);
    }
    const own = await speak('tasmota:home/%topic%/%prefix%/');
    deepEqual(own.hear('home/t/tele/SENSOR', '{"T":nan,"H":4}'), [['report', 'tasmota/t', { T: null, H: 4 }]]);
    equal(own.command('tasmota/t', 'read')[0], 'home/t/cmnd/Status');
    for (const name of ['tasmota:%topic%', 'zigbee2mqtt:a/#', "shelly:a'b"]) await rejects(speak(name), /give levels/);
  });

  it('tasmota sends commands to the FullTopic of the latest message, but not to that of an old will', async () => {
    const { hear, command } = await speak('tasmota');
    const topicAfter = (topic: string, text: string) => (hear(topic, text), command('tasmota/t', 'Power')[0]);
    deepEqual(
      [
        topicAfter('tele/t/LWT', 'Online'),
        topicAfter('t/tele/LWT', 'Offline'),
        topicAfter('t/tele/LWT', 'Online'),
        topicAfter('stat/t/POWER', 'ON'),
      ],
      ['cmnd/t/Power', 'cmnd/t/Power', 't/cmnd/Power', 'cmnd/t/Power'],
    );
  });

  it('zigbee2mqtt has a bridge for each base topic, and reads its list of devices', async () => {
    const { hear, command } = await speak(['zigbee2mqtt', 'zigbee2mqtt:attic']);
    const list = [
      { friendly_name: 'Coordinator', type: 'Coordinator' },
      { friendly_name: 'hall/lamp', type: 'Router', disabled: false },
      { friendly_name: 'old', type: 'EndDevice', disabled: true },
    ];
    deepEqual(hear('attic/bridge/devices', list), [['online', 'zigbee2mqtt/hall/lamp via attic/bridge']]);
    equal(command('zigbee2mqtt/hall/lamp', 'state', 'ON')[0], 'attic/hall/lamp/set');
    equal(command('zigbee2mqtt/attic/bridge', 'restart')[0], 'attic/bridge/request/restart');
  });

  it('shelly emits one event for a duplicated press, even after a retained message or a reconnect', async () => {
    const { hear, protocol, client } = await speak('shelly');
    const topic = 'shellies/b/input_event/0';
    const press = (count: number, isRetained = false) =>
      hear(topic, { event: 'S', event_cnt: count }, isRetained).length;
    press(4, true);
    deepEqual([press(4), press(5), press(5), press(0)], [0, 1, 0, 1]);
    const again = { topic, payload: Buffer.from('{"event":"S","event_cnt":0}'), qos: 0, headers: {} } as const;
    deepEqual(protocol.decode(again, { ...client }), []);
    void protocol.decode({ ...again, payload: Buffer.from('{"event":"S","event_cnt":1}'), isPreview: true }, client);
    equal(press(1), 1);
  });

  for (const [name, prefix] of [
    ['shelly', 'shellies'],
    ['shelly:home/shed', 'home/shed'],
  ] as const) {
    it(`shelly reads a later generation below ${prefix}`, async () => {
      const { hear, command } = await speak(name);
      const params = { 'switch:0': { output: true } };
      deepEqual(hear(`${prefix}/s/events/rpc`, { method: 'NotifyStatus', params }), [['report', 'shelly/s', params]]);
      deepEqual(command('shelly/s', 'Switch.Toggle', { id: 0 }), [
        `${prefix}/s/rpc`,
        `{"id":"c1","src":"${prefix}/s/scalebus","method":"Switch.Toggle","params":{"id":0}}`,
        'id',
      ]);
    });
  }

  it('things-stack accepts a product name, to keep two applications apart', async () => {
    const { hear } = await speak('things-stack:farm');
    deepEqual(hear('v3/farm@ttn/devices/d1/up', { uplink_message: {} }), [['online', 'farm/d1']]);
  });

  it('the group topic of Tasmota is not treated as a device of the JSON protocol', async () => {
    const { protocol, client } = await speak(['json', 'homeassistant', 'shelly', 'tasmota']);
    equal(protocol.findCommandTarget('cmnd/tasmotas/#', client), undefined);
    equal(protocol.grantsFilter?.('cmnd/tasmotas/#', client), true);
    deepEqual(protocol.findCommandTarget('boiler/b1/#', client), { product: 'boiler', id: 'b1' });
  });
});
