import { deepEqual, equal, match, throws } from 'node:assert/strict';
import * as fc from 'fast-check';
import { compileTemplate } from '../../../../src/features/devices/protocols/home-assistant/value-template.js';
import { speak } from './speaker.js';

describe('Home Assistant discovery', () => {
  it('follows an entity with short names from its announcement to its removal', async () => {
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
      x: { p: 'sensor', value_template: '{{ now() }}' },
      push: { p: 'device_automation', topic: 'room/action', payload: 'single' },
    };
    match(
      hear('homeassistant/device/room/config', {
        cmps,
        state_topic: 'room',
        availability: [{ topic: 'hub' }, { t: 'room/up' }],
      }).join(),
      /x: a template with 'now'/,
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

  it('asks a client once to announce itself, and takes no announcement for a device of others', async () => {
    const { hear, protocol, client } = await speak('homeassistant');
    protocol.grantsFilter?.('homeassistant/status', client);
    deepEqual(hear('a', '1'), [['send', 'homeassistant/status', 'online']]);
    match(hear('homeassistant/sensor/forbidden/config', { stat_t: 'a' }).join(), /may not speak/);
    match(hear('a', '1').join(), /^topic-invalid/);
  });

  it('computes the usual templates', () => {
    const names = { value: '215', json: { a: { 'b-c': [4, 5] }, on: false } };
    const results: [string, unknown][] = [
      ["{{ value_json['a']['b-c'][1] }}", 5],
      ['{{ (value | float / 100 + 1) | round(0) }}', 3],
      ["{{ 'ON' if value | int > 200 and not value_json.on else 'OFF' }}", 'ON'],
      ['{% if value_json.on %}A{% elif value_json.x is not defined %}B{% else %}C{% endif %}', 'B'],
      ['{{ value_json.x | default(-1) }}', -1],
      ['{{ value_json.constructor }}', undefined],
      ['{"v": {{ value }}}', '{"v": 215}'],
    ];
    for (const [text, result] of results) equal(compileTemplate(text)(names), result, text);
    throws(() => compileTemplate('{% for a in value %}x{% endfor %}'), /not supported/);
  });

  it('uses or refuses any template', async () => {
    const { hear } = await speak('homeassistant');
    const word = fc.constantFrom(
      ...'value value_json . a [ ] ( ) | int round if else not is defined + / - 1 "x" }} {{ {% %} endif'.split(' '),
    );
    fc.assert(
      fc.property(fc.array(word), (words) => {
        const refused =
          hear('homeassistant/sensor/s/config', { stat_t: 's', val_tpl: `{{ value ${words.join(' ')} }}` }).length > 0;
        match(hear('s', { a: 1 }).join(), refused ? /^topic-invalid/ : /^(report|$)/);
      }),
      { seed: 1, numRuns: 3000 },
    );
  });
});
