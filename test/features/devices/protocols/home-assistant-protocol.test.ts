import { deepEqual, match } from 'node:assert/strict';
import { speak } from './speaker.ts';

describe('Home Assistant discovery', () => {
  it('tracks an entity with abbreviated keys from its announcement to its removal', async () => {
    const { hear, command } = await speak('homeassistant');
    const config = 'homeassistant/switch/relay/config';
    deepEqual(
      hear(config, {
        '~': 'shed',
        stat_t: '~/state',
        cmd_t: '~/set',
        val_tpl: '{{value_json.POWER}}',
        avty_t: '~/LWT',
        pl_avail: 'Up',
        dev: { ids: ['45D1'] },
      }),
      [],
    );
    deepEqual(hear('shed/LWT', 'Up'), [['online', 'homeassistant/45D1']]);
    deepEqual(hear('shed/state', { POWER: 'ON' }), [['report', 'homeassistant/45D1', { relay: true }]]);
    deepEqual(hear('shed/state', { other: 1 }), []);
    deepEqual(command('homeassistant/45D1', 'write', { relay: false }), ['shed/set', 'OFF', 'none']);
    match(command('homeassistant/45D1', 'fan').join(), /it has relay/);
    deepEqual(hear(config, ''), [['offline', 'homeassistant/45D1']]);
    match(hear('shed/state', { POWER: 'ON' }).join(), /^topic-invalid/);
  });

  it('reads a whole device, and reports the entity that it cannot use', async () => {
    const { hear } = await speak('homeassistant');
    const cmps = {
      t: { p: 'sensor', value_template: '{{ value_json.temperature }}' },
      h: { p: 'sensor', value_template: '{{ value_json.humidity }}' },
      x: { p: 'sensor', value_template: '{{ states(1) }}' },
      push: { p: 'device_automation', topic: 'room/action', payload: 'single' },
    };
    match(
      hear('homeassistant/device/room/config', {
        cmps,
        state_topic: 'room',
        availability: [{ topic: 'hub' }, { t: 'room/up' }],
      }).join(),
      /x: value_template: a template with the function states/,
    );
    deepEqual(hear('room', { temperature: 23.2, humidity: '43.7' }), [
      ['report', 'homeassistant/room', { t: 23.2, h: 43.7 }],
    ]);
    deepEqual(
      [...hear('room/action', 'double'), ...hear('room/action', 'single')],
      [['event', 'homeassistant/room', 'push', 'single']],
    );
    hear('room/up', 'offline');
    deepEqual(hear('hub', 'online'), [['offline', 'homeassistant/room']]);
  });

  it('prompts a client once to announce itself, and rejects an announcement for a device it may not act for', async () => {
    const { hear, protocol, client } = await speak('homeassistant');
    protocol.grantsFilter?.('homeassistant/status', client);
    deepEqual(hear('a', '1'), [['send', 'homeassistant/status', 'online']]);
    match(hear('homeassistant/sensor/forbidden/config', { stat_t: 'a' }).join(), /may not speak/);
    match(hear('a', '1').join(), /^topic-invalid/);
  });

  it('applies a state and an availability that arrived before their announcement, but replays no event', async () => {
    const { hear } = await speak('homeassistant');
    for (const [topic, payload] of Object.entries({ 'porch/status': 'online', door: 'ON', bell: 'ring' })) {
      hear(topic, payload);
    }
    const cmps = { door: { p: 'binary_sensor', stat_t: 'door' }, bell: { p: 'device_automation', t: 'bell' } };
    deepEqual(hear('homeassistant/device/porch/config', { cmps, avty_t: 'porch/status' }), [
      ['report', 'homeassistant/porch', { door: true }],
      ['online', 'homeassistant/porch'],
    ]);
  });

  it('does not treat the availability from an earlier connection as a confirmation', async () => {
    const { hear, protocol, client } = await speak('homeassistant');
    hear('homeassistant/sensor/s/config', { stat_t: 's', avty: [{ t: 'hub' }, { t: 'up' }] });
    deepEqual([hear('up', 'online', true), hear('hub', 'online', true)], [[], [['online', 'homeassistant/s']]]);
    const message = { topic: 'hub', payload: Buffer.from('online'), qos: 0, headers: {}, isRetained: true } as const;
    deepEqual(protocol.decode(message, { ...client }), []);
  });

  it('does not give a client the state that another client has sent', async () => {
    const { hear, protocol, client } = await speak('homeassistant');
    void protocol.decode({ topic: 'safe', payload: Buffer.from('1234'), qos: 0, headers: {} }, { ...client });
    deepEqual(hear('homeassistant/sensor/s/config', { stat_t: 'safe' }), []);
  });

  it('reads and moves a cover', async () => {
    const { read, send } = await announce('cover', {
      cmd_t: 'set',
      pl_cls: 'down',
      pos_t: 's',
      pos_tpl: '{{ value_json.height }}',
      set_pos_t: 'set',
      set_pos_tpl: '{ "height": {{ position }} }',
      tilt_status_t: 's',
      tilt_status_tpl: '{{ value_json.angle }}',
      tilt_cmd_t: 'tilt',
    });
    deepEqual(read({ height: 40, angle: 5 }), { e_position: 40, e_tilt: 5 });
    deepEqual(
      [send('e', 'OPEN'), send('e', 'CLOSE'), send('e', false), send('e_position', 70), send('e_tilt', 9)],
      ['set OPEN', 'set down', 'set down', 'set { "height": 70 }', 'tilt 9'],
    );
  });

  it('reads and sets a thermostat', async () => {
    const { read, send } = await announce('climate', {
      act_t: 's',
      act_tpl: "{% set words = {None: None, 'heat': 'heating'} %}{{ words[value_json.running] }}",
      curr_temp_t: 's',
      val_tpl: '{{ value_json.room }}',
      mode_cmd_t: 'mode',
      mode_cmd_tpl: `{% set own = {'auto': 'plan'} %}{"mode": "{{ own[value] if value in own.keys() else 'rest' }}"}`,
    });
    deepEqual(read({ running: 'heat', room: '20.50' }), { e_action: 'heating', e_current_temperature: 20.5 });
    deepEqual(read({ running: null }), { e_action: null });
    deepEqual(send('e_mode', 'auto'), 'mode {"mode": "plan"}');
  });

  for (const [platform, config, input, payload] of [
    ['lock', { pl_lock: 'shut' }, true, 'shut'],
    ['lock', {}, false, 'UNLOCK'],
    ['update', { pl_inst: 'go' }, undefined, 'go'],
    ['scene', { pl_on: 'dusk' }, undefined, 'dusk'],
    ['siren', { cmd_tpl: "{{ tone | default('a') }}:{{ duration | default(10) }}" }, { tone: 'fire' }, 'fire:10'],
    ['light', { schema: 'json' }, true, '{"state":"ON"}'],
    ['light', { schema: 'template', cmd_on_tpl: 'on,{{ brightness }}' }, { brightness: 7 }, 'on,7'],
  ] as const) {
    it(`sends ${payload} to a ${platform}`, async () => {
      deepEqual((await announce(platform, { cmd_t: 'set', ...config })).send('e', input), `set ${payload}`);
    });
  }

  for (const [config, payload, value] of [
    [{}, '1.10', '1.10'],
    [{ name: 'Firmware' }, '1.1', '1.1'],
    [{}, '007', '007'],
    [{}, '21.5', 21.5],
    [{ unit_of_meas: 'V' }, '1.10', 1.1],
    [{ unit_of_meas: 'V' }, 'nan', null],
    [{ val_tpl: '{{ value_json.id | int }}' }, '{"id":1795292668348461057}', '1795292668348461057'],
  ] as const) {
    it(`reads ${payload} of the sensor ${JSON.stringify(config)}`, async () => {
      deepEqual((await announce('sensor', { stat_t: 's', ...config })).read(payload), { e: value });
    });
  }

  it('reads attributes, and keeps a sensor apart from a switch with its object id', async () => {
    const { hear, read } = await announce('sensor', { stat_t: 's', json_attr_t: 'more' });
    deepEqual(hear('more', { rssi: -60 }), [['report', 'homeassistant/d', { e_attributes: { rssi: -60 } }]]);
    hear('homeassistant/switch/d/e/config', { stat_t: 's' });
    deepEqual(read('ON'), { e: true, e_sensor: 'ON' });
  });

  it('drops only the value of a failing template, and reports the failure once', async () => {
    const { hear } = await announce('fan', {
      stat_t: 's',
      pct_stat_t: 's',
      pct_val_tpl: '{{ range(10 ** 9) | list }}',
      osc_stat_t: 's',
      osc_val_tpl: '{{ value | unheard_of }}',
    });
    const report = ['report', 'homeassistant/d', { e: true }];
    const fault = ['unreadable', 'homeassistant/d', 'the template of e has failed: it needs too many steps'];
    deepEqual([hear('s', 'ON'), hear('s', 'ON')], [[report, fault], [report]]);
  });

  it('limits the templates of one message to 100,000 steps, and still reads entities without a template', async () => {
    const { hear } = await announce('sensor', { stat_t: 's' });
    const template = '{{ range(20000) | length }}';
    for (const name of 'abc') hear(`homeassistant/sensor/d/${name}/config`, { stat_t: 's', val_tpl: template });
    hear('homeassistant/sensor/d/z/config', { stat_t: 's' });
    deepEqual(hear('s', '1'), [
      ['report', 'homeassistant/d', { e: 1, a: 20_000, b: 20_000, z: 1 }],
      ['unreadable', 'homeassistant/d', 'the template of c has failed: it needs too many steps'],
    ]);
  });

  it('emits no event for a state without an event type', async () => {
    const { hear } = await announce('event', {
      stat_t: 's',
      val_tpl: "{{ {'event_type': value_json.action | default('')} | to_json }}",
    });
    deepEqual(
      [...hear('s', { battery: 9 }), ...hear('s', { action: 'hold' })],
      [['event', 'homeassistant/d', 'e', { event_type: 'hold' }]],
    );
  });

  it('supports a custom prefix', async () => {
    const { hear } = await speak('homeassistant:ha/found');
    hear('ha/found/sensor/t/config', { stat_t: 's' });
    deepEqual(hear('s', '1'), [['report', 'homeassistant/t', { t: 1 }]]);
  });
});

/** The entity `e` of the device `d`. `read` sends to the topic `s`. */
async function announce(platform: string, config: object) {
  const { hear, command } = await speak('homeassistant');
  hear(`homeassistant/${platform}/d/e/config`, config);
  return {
    hear,
    read: (payload: unknown) => hear('s', payload)[0]?.[2],
    send: (name: string, input: unknown) => command('homeassistant/d', name, input).slice(0, 2).join(' '),
  };
}
