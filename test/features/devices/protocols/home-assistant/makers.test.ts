/**
 * Discovery messages in the shapes of Zigbee2MQTT, Tasmota (builds with USE_HOME_ASSISTANT) and ESPHome.
 * They are written after the documents and sources of these makers. None is recorded from a device.
 * The suffixes `_lo`, `_hi`, `_clrm` and `_whit` stay short, because programs use these released names.
 */
import { deepEqual, ok } from 'node:assert/strict';
import { speak } from '../speaker.ts';

/** One entity, whose object id is `e`. */
interface Entity {
  readonly platform: string;
  readonly config: object;
  /** The payloads of its states, by topic. */
  readonly states: Readonly<Record<string, unknown>>;
  /** The properties that the states give. An event is listed as `event NAME`. */
  readonly values: object;
  readonly commands?: readonly (readonly [name: string, input: unknown, sent: string])[];
}

interface Maker {
  readonly device: string;
  readonly topicOf: (platform: string) => string;
  /** What each of its messages has. */
  readonly common: object;
  readonly online: readonly [topic: string, payload: unknown];
  readonly entities: Readonly<Record<string, Entity>>;
}

const z = 'zigbee2mqtt/Attic room';
const field = (name: string): string => `{{ value_json["${name}"] }}`;
const zigbee = (platform: string, config: object, state: object, values: object): Entity => ({
  platform,
  config: { state_topic: z, ...config },
  states: { [z]: { linkquality: 87, ...state } },
  values,
});
const position = { position_topic: z, position_template: field('position'), command_topic: `${z}/set` };
const thermostat = {
  state_topic: undefined,
  current_temperature_topic: z,
  current_temperature_template: field('local_temperature'),
  mode_state_topic: z,
  mode_state_template: field('system_mode'),
  mode_command_topic: `${z}/set/system_mode`,
  temperature_unit: 'C',
};
/** Zigbee2MQTT splits an action such as `left_hold` with these means. */
const actionTemplate = `{% set found = value_json.action|default('')|regex_findall('^(?P<button>[a-z0-9]+)_(?P<action>press|hold)$') %}
{% set all = namespace(pairs=[('event_type', value_json.action|default(''))]) %}
{% for groups in found %}
  {% if groups[0] is undefined %}{% continue %}{% endif %}
  {% for name, text in zip(['button', 'event_type'], groups) %}
    {% set all.pairs = all.pairs|rejectattr(0, 'eq', name)|list + [(name, text)] %}
  {% endfor %}
{% endfor %}
{{ dict.from_keys(all.pairs|reject('eq', ('event_type', '')))|to_json }}`;

const zigbee2mqtt: Maker = {
  device: 'zigbee2mqtt_0x00124b0000a1b2c3',
  topicOf: (platform) => `homeassistant/${platform}/0x00124b0000a1b2c3/e/config`,
  common: {
    availability: [{ topic: 'zigbee2mqtt/bridge/state', value_template: '{{ value_json.state }}' }],
    device: { identifiers: ['zigbee2mqtt_0x00124b0000a1b2c3'], name: 'Attic room', via_device: 'zigbee2mqtt_bridge' },
    origin: { name: 'Zigbee2MQTT' },
  },
  online: ['zigbee2mqtt/bridge/state', { state: 'online' }],
  entities: {
    'a thermometer': zigbee(
      'sensor',
      { value_template: field('temperature'), unit_of_measurement: '°C', state_class: 'measurement' },
      { temperature: -3.25 },
      { e: -3.25 },
    ),
    'a door contact, which is on when it has no contact': zigbee(
      'binary_sensor',
      { value_template: field('contact'), payload_on: false, payload_off: true },
      { contact: false },
      { e: true },
    ),
    'a text that is cut': zigbee(
      'sensor',
      { value_template: `{{ value_json["plan"] | default('',True) | string | truncate(254, True, '', 0) }}` },
      { plan: 'x'.repeat(300) },
      { e: 'x'.repeat(254) },
    ),
    'a setting that is true or false': {
      ...zigbee(
        'switch',
        {
          value_template: '{% if value_json["led"] %}true{% else %}false{% endif %}',
          payload_on: 'true',
          payload_off: 'false',
          command_topic: `${z}/set/led`,
        },
        { led: false },
        { e: false },
      ),
      commands: [['e', true, `${z}/set/led true`]],
    },
    'a lamp': {
      ...zigbee(
        'light',
        { schema: 'json', brightness: true, brightness_scale: 254, command_topic: `${z}/set` },
        { state: 'ON', brightness: 120 },
        { e: { linkquality: 87, state: 'ON', brightness: 120 } },
      ),
      commands: [['e', false, `${z}/set {"state":"OFF"}`]],
    },
    'a lock': {
      ...zigbee(
        'lock',
        { value_template: field('state'), state_locked: 'LOCK', state_unlocked: 'UNLOCK', command_topic: `${z}/set` },
        { state: 'UNLOCK' },
        { e: 'UNLOCK' },
      ),
      commands: [['e', true, `${z}/set LOCK`]],
    },
    'a cover with position and tilt': {
      ...zigbee(
        'cover',
        {
          ...position,
          value_template: field('state'),
          state_open: 'OPEN',
          state_closed: 'CLOSE',
          set_position_topic: `${z}/set`,
          set_position_template: '{ "position": {{ position }} }',
          tilt_status_topic: z,
          tilt_status_template: field('tilt'),
          tilt_command_topic: `${z}/set/tilt`,
        },
        { state: 'OPEN', position: 65, tilt: 0 },
        { e: 'OPEN', e_position: 65, e_tilt: 0 },
      ),
      commands: [
        ['e', 'STOP', `${z}/set STOP`],
        ['e_position', 20, `${z}/set { "position": 20 }`],
        ['e_tilt', 45, `${z}/set/tilt 45`],
      ],
    },
    'a cover that says whether it runs': zigbee(
      'cover',
      {
        ...position,
        value_template:
          '{% if "running" in value_json and value_json["running"] %} {% if value_json["position"] > 0 %} closing {% else %} opening {% endif %} {% else %} stopped {% endif %}',
      },
      { running: true, position: 30 },
      { e: 'closing', e_position: 30 },
    ),
    'a cover whose motor has no state yet': zigbee(
      'cover',
      {
        ...position,
        value_template:
          '{% if "moving" in value_json and value_json["moving"] %} {{ value_json["moving"] }} {% else %} STOP {% endif %}',
        state_stopped: 'STOP',
      },
      { moving: null, position: 100 },
      { e: 'STOP', e_position: 100 },
    ),
    'a thermostat of a radiator': {
      ...zigbee(
        'climate',
        {
          ...thermostat,
          action_topic: z,
          action_template: `{% set values = {None:None,'idle':'idle','heat':'heating'} %}{{ values[value_json["running_state"]] }}`,
          temperature_state_topic: z,
          temperature_state_template: field('current_heating_setpoint'),
          temperature_command_topic: `${z}/set/current_heating_setpoint`,
          preset_mode_state_topic: z,
          preset_mode_value_template: field('preset'),
        },
        {
          local_temperature: 18.5,
          system_mode: 'heat',
          running_state: 'heat',
          current_heating_setpoint: 21,
          preset: 'manual',
        },
        {
          e_current_temperature: 18.5,
          e_mode: 'heat',
          e_action: 'heating',
          e_temperature: 21,
          e_preset_mode: 'manual',
        },
      ),
      commands: [
        ['e_temperature', 19.5, `${z}/set/current_heating_setpoint 19.5`],
        ['e_mode', 'off', `${z}/set/system_mode off`],
      ],
    },
    'a thermostat that heats and cools': zigbee(
      'climate',
      {
        ...thermostat,
        temperature_low_state_topic: z,
        temperature_low_state_template: field('occupied_heating_setpoint'),
        temperature_high_state_topic: z,
        temperature_high_state_template: field('occupied_cooling_setpoint'),
        fan_mode_state_topic: z,
        fan_mode_state_template: field('fan_mode'),
      },
      {
        local_temperature: 23,
        system_mode: 'auto',
        occupied_heating_setpoint: 19,
        occupied_cooling_setpoint: 26,
        fan_mode: 'low',
      },
      { e_current_temperature: 23, e_mode: 'auto', e_temperature_low: 19, e_temperature_high: 26, e_fan_mode: 'low' },
    ),
    'a fan': {
      ...zigbee(
        'fan',
        {
          state_value_template: '{{ value_json.fan_state }}',
          percentage_state_topic: z,
          percentage_value_template: `{{ {'off':0, 'low':1, 'high':2}[value_json["fan_mode"]] | default('None') }}`,
          percentage_command_topic: `${z}/set/fan_mode`,
          percentage_command_template: "{{ {0:'off', 1:'low', 2:'high'}[value] | default('') }}",
          preset_mode_state_topic: z,
          preset_mode_value_template: `{{ value_json["fan_mode"] if value_json["fan_mode"] in ['auto'] else 'None' | default('None') }}`,
        },
        { fan_state: 'ON', fan_mode: 'high' },
        { e: true, e_percentage: 2, e_preset_mode: null },
      ),
      commands: [['e_percentage', 1, `${z}/set/fan_mode low`]],
    },
    'an update': {
      ...zigbee(
        'update',
        {
          value_template: `{"installed_version":"{{ value_json['update']['installed_version'] }}","update_percentage":{{ value_json['update'].get('progress', 'null') }},"in_progress":{{ (value_json['update']['state'] == 'updating')|lower }}}`,
          command_topic: 'zigbee2mqtt/bridge/request/device/ota_update/update',
          payload_install: '{"id": "0x00124b0000a1b2c3"}',
        },
        { update: { installed_version: 4352, state: 'idle' } },
        { e: { installed_version: '4352', update_percentage: null, in_progress: false } },
      ),
      commands: [['e', undefined, 'zigbee2mqtt/bridge/request/device/ota_update/update {"id": "0x00124b0000a1b2c3"}']],
    },
    'the action of a remote': zigbee(
      'event',
      { event_types: ['press', 'hold'], value_template: actionTemplate },
      { action: 'left_hold' },
      { 'event e': { button: 'left', event_type: 'hold' } },
    ),
    'a siren, which has no state': {
      platform: 'siren',
      config: {
        optimistic: true,
        command_topic: `${z}/set`,
        command_template: `{"warning": {"mode": "{{ tone | default('emergency') }}", "level": "{% if volume_level is defined and volume_level | float <= 0.25 %}low{% else %}medium{% endif %}", "duration": {{ duration | default(10) }}}}`,
        command_off_template: '{"warning": {"mode": "stop"}}',
      },
      states: {},
      values: {},
      commands: [
        [
          'e',
          { tone: 'fire', volume_level: 0.2 },
          `${z}/set {"warning": {"mode": "fire", "level": "low", "duration": 10}}`,
        ],
        ...[false, 'OFF', { state: false }].map((off) => ['e', off, `${z}/set {"warning": {"mode": "stop"}}`] as const),
      ],
    },
    'a trigger': {
      platform: 'device_automation',
      config: {
        automation_type: 'trigger',
        type: 'action',
        subtype: 'double',
        payload: 'double',
        topic: `${z}/action`,
      },
      states: { [`${z}/action`]: 'double' },
      values: { 'event e': 'double' },
    },
    'a choice': {
      ...zigbee(
        'select',
        {
          value_template: '{{ value_json.level | lower }}',
          options: ['info', 'error'],
          command_topic: `${z}/set`,
          command_template: '{"options": {"level": "{{ value }}" } }',
        },
        { level: 'INFO' },
        { e: 'info' },
      ),
      commands: [['e', 'error', `${z}/set {"options": {"level": "error" } }`]],
    },
  },
};

const power = { stat_t: 'tele/shed/STATE', cmd_t: 'cmnd/shed/POWER', pl_on: 'ON', pl_off: 'OFF' };
const tasmota: Maker = {
  device: '5C1A2B',
  topicOf: (platform) => `homeassistant/${platform}/e/config`,
  common: {
    name: 'Shed',
    avty_t: 'tele/shed/LWT',
    pl_avail: 'Online',
    pl_not_avail: 'Offline',
    dev: { ids: ['5C1A2B'] },
  },
  online: ['tele/shed/LWT', 'Online'],
  entities: {
    'a relay': {
      platform: 'switch',
      config: { ...power, val_tpl: '{{value_json.POWER}}' },
      states: { 'tele/shed/STATE': { POWER: 'OFF', Wifi: { RSSI: 70 } } },
      values: { e: false },
      commands: [['e', true, 'cmnd/shed/POWER ON']],
    },
    'a meter': {
      platform: 'sensor',
      config: {
        stat_t: 'tele/shed/SENSOR',
        unit_of_meas: 'kWh',
        dev_cla: 'energy',
        frc_upd: true,
        val_tpl: "{{value_json['ENERGY']['Total']}}",
      },
      states: { 'tele/shed/SENSOR': '{"ENERGY":{"Total":12.340,"Power":7}}' },
      values: { e: 12.34 },
    },
    'one phase of a meter': {
      platform: 'sensor',
      config: { stat_t: 'tele/shed/SENSOR', unit_of_meas: 'W', val_tpl: "{{value_json['ENERGY']['Power'][1]}}" },
      states: { 'tele/shed/SENSOR': { ENERGY: { Power: [40, 0, 9] } } },
      values: { e: 0 },
    },
    'a wall switch': {
      platform: 'binary_sensor',
      config: { stat_t: 'stat/shed/SWITCH1', val_tpl: '{{value_json.STATE}}', pl_on: 'ON', pl_off: 'OFF' },
      states: { 'stat/shed/SWITCH1': { STATE: 'ON' } },
      values: { e: true },
    },
    'its status': {
      platform: 'sensor',
      config: {
        stat_t: 'tele/shed/HASS_STATE',
        json_attr_t: 'tele/shed/HASS_STATE',
        unit_of_meas: '%',
        val_tpl: "{{value_json['RSSI']}}",
      },
      states: { 'tele/shed/HASS_STATE': { RSSI: '64', Module: 'Generic' } },
      values: { e: 64, attributes: { RSSI: '64', Module: 'Generic' } },
    },
    'a colour lamp': {
      platform: 'light',
      config: {
        ...power,
        stat_val_tpl: '{{value_json.POWER}}',
        bri_cmd_t: 'cmnd/shed/Dimmer',
        bri_stat_t: 'tele/shed/STATE',
        bri_scl: 100,
        bri_val_tpl: '{{value_json.Dimmer}}',
        hs_stat_t: 'tele/shed/STATE',
        hs_val_tpl: "{{value_json.HSBColor.split(',')[0:2]|join(',')}}",
        clr_temp_stat_t: 'tele/shed/STATE',
        clr_temp_val_tpl: '{{value_json.CT}}',
        clrm_stat_t: 'tele/shed/STATE',
        clrm_val_tpl: '{%if value_json.White%}white{%else%}hs{%endif %}',
        whit_cmd_t: 'cmnd/shed/White',
        fx_stat_t: 'tele/shed/STATE',
        fx_val_tpl: '{{value_json.Scheme}}',
      },
      states: { 'tele/shed/STATE': { POWER: 'ON', Dimmer: 35, HSBColor: '200,80,35', CT: 153, White: 0, Scheme: 2 } },
      values: { e: true, e_brightness: 35, e_hs: '200,80', e_color_temperature: 153, e_clrm: 'hs', e_effect: 2 },
      commands: [
        ['e_brightness', 80, 'cmnd/shed/Dimmer 80'],
        ['e_whit', 10, 'cmnd/shed/White 10'],
      ],
    },
    'a cover': {
      platform: 'cover',
      config: {
        cmd_t: 'cmnd/shed/Backlog',
        pl_open: 'ShutterOpen1',
        pl_cls: 'ShutterClose1',
        pl_stop: 'ShutterStop1',
        opt: false,
        pos_t: 'stat/shed/SHUTTER1',
        pos_clsd: 0,
        pos_open: 100,
        set_pos_t: 'cmnd/shed/ShutterPosition1',
      },
      states: { 'stat/shed/SHUTTER1': '55' },
      values: { e_position: 55 },
      commands: [
        ['e', false, 'cmnd/shed/Backlog ShutterClose1'],
        ['e', 'STOP', 'cmnd/shed/Backlog ShutterStop1'],
        ['e_position', 5, 'cmnd/shed/ShutterPosition1 5'],
      ],
    },
    'a button': {
      platform: 'device_automation',
      config: {
        atype: 'trigger',
        t: 'stat/shed/BUTTON1T',
        pl: '{"TRIG":"HOLD"}',
        type: 'button_long_press',
        stype: 'button_1',
      },
      states: { 'stat/shed/BUTTON1T': { TRIG: 'HOLD' } },
      values: { 'event e': { TRIG: 'HOLD' } },
    },
  },
};

const plain = { stat_t: 'pond/e/state', cmd_t: 'pond/e/command' };
const esphome: Maker = {
  device: 'a4cf12b0c0d0',
  topicOf: (platform) => `homeassistant/${platform}/pond/e/config`,
  common: {
    avty_t: 'pond/status',
    dev: { ids: 'a4cf12b0c0d0', name: 'pond', mf: 'Espressif', cns: [['mac', 'a4cf12b0c0d0']] },
  },
  online: ['pond/status', 'online'],
  entities: {
    'a sensor': {
      platform: 'sensor',
      config: { stat_t: plain.stat_t, unit_of_meas: '°C', stat_cla: 'measurement' },
      states: { [plain.stat_t]: '7.50' },
      values: { e: 7.5 },
    },
    'a version': {
      platform: 'sensor',
      config: { stat_t: plain.stat_t, ent_cat: 'diagnostic' },
      states: { [plain.stat_t]: '2025.10' },
      values: { e: '2025.10' },
    },
    'its status': {
      platform: 'binary_sensor',
      config: { stat_t: 'pond/status', dev_cla: 'connectivity', pl_on: 'online', pl_off: 'offline' },
      states: { 'pond/status': 'online' },
      values: { e: true },
    },
    'a switch': {
      platform: 'switch',
      config: plain,
      states: { [plain.stat_t]: 'ON' },
      values: { e: true },
      commands: [['e', false, 'pond/e/command OFF']],
    },
    'a number': {
      platform: 'number',
      config: { ...plain, min: 0, max: 10, step: 0.5 },
      states: { [plain.stat_t]: '2.500000' },
      values: { e: 2.5 },
      commands: [['e', 4, 'pond/e/command 4']],
    },
    'a choice': {
      platform: 'select',
      config: { ...plain, ops: ['1', '2'] },
      states: { [plain.stat_t]: '2' },
      values: { e: '2' },
    },
    'a cover': {
      platform: 'cover',
      config: {
        ...plain,
        pos_t: 'pond/e/position/state',
        set_pos_t: 'pond/e/position/command',
        tilt_status_t: 'pond/e/tilt/state',
        tilt_cmd_t: 'pond/e/tilt/command',
      },
      states: { [plain.stat_t]: 'opening', 'pond/e/position/state': '40', 'pond/e/tilt/state': '100' },
      values: { e: 'opening', e_position: 40, e_tilt: 100 },
      commands: [
        ['e', true, 'pond/e/command OPEN'],
        ['e_position', 0, 'pond/e/position/command 0'],
      ],
    },
    'a thermostat': {
      platform: 'climate',
      config: {
        curr_temp_t: 'pond/e/now',
        mode_stat_t: 'pond/e/mode',
        mode_cmd_t: 'pond/e/mode/command',
        modes: ['off', 'heat'],
        temp_stat_t: 'pond/e/target',
        temp_cmd_t: 'pond/e/target/command',
        act_t: 'pond/e/action',
        temp_step: 0.5,
      },
      states: { 'pond/e/now': '6.0', 'pond/e/mode': 'heat', 'pond/e/target': '8.0', 'pond/e/action': 'heating' },
      values: { e_current_temperature: 6, e_mode: 'heat', e_temperature: 8, e_action: 'heating' },
      commands: [['e_temperature', 9.5, 'pond/e/target/command 9.5']],
    },
    'a thermostat with two points': {
      platform: 'climate',
      config: {
        temp_lo_stat_t: 'pond/e/low',
        temp_lo_cmd_t: 'pond/e/low/command',
        temp_hi_stat_t: 'pond/e/high',
        temp_hi_cmd_t: 'pond/e/high/command',
        swing_mode_stat_t: 'pond/e/swing',
        pr_mode_stat_t: 'pond/e/preset',
      },
      states: { 'pond/e/low': '18.0', 'pond/e/high': '24.5', 'pond/e/swing': 'both', 'pond/e/preset': 'eco' },
      values: { e_temperature_lo: 18, e_temperature_hi: 24.5, e_swing_mode: 'both', e_preset_mode: 'eco' },
      commands: [['e_temperature_hi', 25, 'pond/e/high/command 25']],
    },
    'a fan': {
      platform: 'fan',
      config: {
        ...plain,
        pct_stat_t: 'pond/e/speed',
        pct_cmd_t: 'pond/e/speed/command',
        spd_rng_max: 3,
        osc_cmd_t: 'pond/e/oscillation/command',
      },
      states: { [plain.stat_t]: 'ON', 'pond/e/speed': '3' },
      values: { e: true, e_percentage: 3 },
      commands: [['e_oscillation', true, 'pond/e/oscillation/command oscillate_on']],
    },
  },
};

const makers = { Zigbee2MQTT: zigbee2mqtt, Tasmota: tasmota, ESPHome: esphome };

describe('Home Assistant discovery of', () => {
  it('at least 30 entities is tested', () => {
    ok(Object.values(makers).flatMap(({ entities }) => Object.keys(entities)).length >= 30);
  });

  for (const [name, { device: id, topicOf, common, online, entities }] of Object.entries(makers)) {
    for (const [title, { platform, config, states, values, commands = [] }] of Object.entries(entities)) {
      it(`${name} reads ${title}`, async () => {
        const { hear, command } = await speak('homeassistant');
        const device = `homeassistant/${id}`;
        deepEqual(hear(topicOf(platform), { ...common, ...config }), []);
        deepEqual(hear(...online).at(-1), ['online', device]);
        const read = Object.entries(states)
          .flatMap(([topic, payload]) => hear(topic, payload))
          .filter(([kind]) => kind !== 'online')
          .map(([kind, , what, data]) => (kind === 'report' ? what : { [`${String(kind)} ${String(what)}`]: data }));
        deepEqual(Object.assign({}, ...read), values);
        for (const [entity, input, sent] of commands) {
          deepEqual(command(device, entity, input).slice(0, 2).join(' '), sent);
        }
      });
    }
  }
});
