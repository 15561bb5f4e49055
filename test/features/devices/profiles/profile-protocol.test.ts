import { deepEqual, match, ok, rejects } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import * as fc from 'fast-check';
import { speak } from '../protocols/speaker.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';

const profile = (topics: string) => ({ file: 'p.yaml', text: `product: p\ntopics:${topics}` });

describe('a profile', () => {
  it('reads the common payloads of the guide', async () => {
    const page = readFileSync('docs/guide/profiles.md', 'utf8');
    const rows = (/### Common payloads[\s\S]*?---\|\n([\s\S]*?)\n\n/.exec(page)?.[1] ?? '').split('\n');
    const messages = [
      ['meter/d/volts', '230.5', 'p/d', 230.5],
      ['meter/d/data', { data: { volts: 230 } }, 'p/d', 230],
      ['sensor/data', { id: 'd', volts: 230 }, 'p/d', 230],
      ['uplink', { id: 'd', data: '00e6' }, 'p/d', 230],
      ['meter/h/all', [{ id: 'd', values: { volts: 230 } }], 'p/d via h', 230],
    ] as const;
    deepEqual(rows.length, messages.length);
    for (const [index, [topic, value, device, volts]] of messages.entries()) {
      const cells = rows[index]?.split('|').slice(2).join('') ?? '';
      const fields = Array.from(cells.matchAll(/`([^`]*)`/g), ([, field]) => field);
      const { hear } = await speak(profile(`\n  - topic: ${fields.join('\n    ')}`));
      deepEqual(hear(topic, value), [['report', device, { volts }]]);
    }
  });

  it('marks every part of a reply except the last', async () => {
    const { protocol } = await speak(profile(`\n  - { topic: 'r/{device}', reply: value.id, more: value.left > 0 }`));
    const marks = [1, 0].map((left) => {
      const payload = Buffer.from(JSON.stringify({ id: 'c', left }));
      const [item] = [protocol.decode({ topic: 'r/d', payload, qos: 0, headers: {} }, {} as never)].flat();
      return item !== undefined && 'more' in item;
    });
    deepEqual(marks, [true, false]);
  });

  // Bytes and values: vendor/dragino/lht65-codec.yaml of The Things Network's LoRaWAN device repository (MIT).
  it('decodes the published uplink of a Dragino LHT65', async () => {
    const { hear } = await speak(
      profile(`
  - topic: v3/+/devices/{device}/up
    where: value.uplink_message.f_port == 2
    payload: fromBase64(value.uplink_message.frm_payload)
    report:
      BatV: bits(payload.uint16(0), 0, 14) / 1000
      Bat_status: bits(payload.uint8(0), 6, 2)
      TempC_SHT: payload.int16(2) / 100
      Hum_SHT: payload.uint16(4) / 10
      TempC_DS: payload.int16(7) / 100`),
    );
    const up = (f_port: number, hex: string) =>
      hear('v3/a/devices/d/up', {
        uplink_message: { f_port, frm_payload: Buffer.from(hex, 'hex').toString('base64') },
      });
    deepEqual(up(2, 'CBF60B0D0376010ADD7FFF'), [
      ['report', 'p/d', { BatV: 3.062, Bat_status: 3, TempC_SHT: 28.29, Hum_SHT: 88.6, TempC_DS: 27.81 }],
    ]);
    match(up(42, 'CBF60B0D0376010ADD7FFF').join(), /no entry of p fits/);
    match(up(2, 'CBF60B').join(), /payload.int16\(2\).*only 3 bytes/);
  });

  // The vector "valid data" that Ruuvi publishes for its data format 5.
  it('decodes the published advertisement of a RuuviTag', async () => {
    const { hear } = await speak(
      profile(`
  - topic: '#'
    where: payload.uint8(0) == 5
    device: payload.hex().substring(36)
    report:
      temperature: payload.int16(1) / 200
      humidity: payload.uint16(3) / 400
      pressure: payload.uint16(5) + 50000
      acceleration: [payload.int16(7) / 1000, payload.int16(9) / 1000, payload.int16(11) / 1000]
      volts: (bits(payload.uint16(13), 5, 11) + 1600) / 1000
      dBm: bits(payload.uint16(13), 0, 5) * 2 - 40`),
      'hex',
    );
    deepEqual(hear('', '0512FC5394C37C0004FFFC040CAC364200CDCBB8334C884F'), [
      [
        'report',
        'p/cbb8334c884f',
        {
          temperature: 24.3,
          humidity: 53.49,
          pressure: 100_044,
          acceleration: [0.004, -0.004, 1.036],
          volts: 2.977,
          dBm: 4,
        },
      ],
    ]);
  });

  it('reads several children with their timestamps from one message, and omits missing values', async () => {
    const { hear } = await speak(
      profile(`
  - { topic: 'gw/{via}', each: value, device: item.id, time: timestamp(item.at), report: { t: item.?t } }`),
    );
    deepEqual(
      hear('gw/g', [
        { id: 7, at: '1970-01-01T00:00:01Z', t: 2 },
        { id: 'b', at: '1970-01-01T00:00:02Z' },
      ]),
      [
        ['report', 'p/7 via g', { t: 2 }, 1000],
        ['report', 'p/b via g', {}, 2000],
      ],
    );
  });

  it('reports the location of each error', async () => {
    const mistakes: [string, RegExp][] = [
      ['a/{device}\n    reprot: value', /p.yaml:4:13: topics\[0\].reprot: there is no such field/],
      ['a/{device}\n    event: alarm', /p.yaml:4:12: .*a string is written with quotes of its own/],
      ['a/{device}\n    event: Tür offen', /p.yaml:4:12: .*a string in quotes of its own: '"Tür offen"'/],
      ['a/{device}\n    online: text = "up"', /expected == to compare/],
      ['a/{device}\n    online: !value.off', /p.yaml:4:.*needs quotes/],
      ['a/b\n    report: value', /p.yaml:3:12: .*name the device/],
      ['a/{device}\n    online:', /online: give a value/],
      ['a/x{device}', /whole levels/],
      ['a/{value}', /cannot use the name \{value\}/],
      ["a/{device}\ncommands: [{ topic: 'a/{room}' }]", /commands\[0\].topic/],
      ['a/{device}\ncommands: [{ topic: a, reply: id }]', /commands\[0\].reply: give one of none/],
      ['a/{device}\n    data: value', /data: it has no effect without event/],
      ["a/{device}\ncommands: [{ topic: a, payload: '' }]", /an empty text is/],
    ];
    for (const [text, error] of mistakes) await rejects(speak(profile(`\n  - topic: ${text}`)), error);
    await rejects(speak('tasmotta'), /give tasmota, zigbee2mqtt/);
  });

  it('keeps the digits of ids and of large integers', async () => {
    const { hear } = await speak(profile(' [{ topic: a, device: 007, report: { large: int(text), small: uint(5) } }]'));
    deepEqual(hear('a', '9007199254740993'), [['report', 'p/007', { large: '9007199254740993', small: 5 }]]);
  });

  it('remembers placeholder values from different topics for its commands', async () => {
    const topics = "[{ topic: 'a/{site}/{device}', online: true }, { topic: 'b/{line}/{device}', online: true }]";
    const { hear, command } = await speak(profile(` ${topics}\ncommands: [{ topic: '{site}/{line}' }]`));
    hear('a/north/d', '');
    hear('b/two/d', '');
    deepEqual(command('p/d', 'go')[0], 'north/two');
  });

  it('decodes any payload into messages or an error @slow', async () => {
    const { hear } = await speak(['tasmota', 'zigbee2mqtt', 'shelly', 'things-stack', 'jetlinks', 'homeassistant']);
    const topics = [
      'stat/t/RESULT',
      'zigbee2mqtt/a',
      'zigbee2mqtt/bridge/event',
      's/events/rpc',
      'shellies/s/__proto__',
      'v3/a/devices/d/up',
      '/p/d/properties/report',
      'homeassistant/device/d/config',
    ];
    const keys = fc.constantFrom(
      'constructor',
      '__proto__',
      'action',
      'type',
      'method',
      'params',
      'properties',
      'cmps',
      'dev',
      'avty',
    );
    await fc.assert(
      fc.property(
        fc.constantFrom(...topics),
        fc.oneof(fc.string(), fc.json(), fc.dictionary(keys, fc.jsonValue())),
        (topic, value) => {
          for (const [kind, , properties] of hear(topic, value)) {
            ok(kind !== 'report' || Object.getPrototypeOf(properties) === Object.prototype);
          }
        },
      ),
      fuzzRuns(1500),
    );
    match(hear('tele/t/SENSOR', `{"a":${'['.repeat(50_000)}${']'.repeat(50_000)}}`).join(), /^payload-invalid/);
  });
});

describe('an unreadable item of a list', () => {
  it('does not affect the other items, whatever is wrong with it', async () => {
    const { hear } = await speak(
      profile(' [{ topic: a, each: value, device: item.id, time: item.?at, report: item.v }]'),
    );
    const good = { id: 'd', v: { t: 1 } };
    for (const bad of [{}, null, 5, { ...good, id: '' }, { ...good, at: 'noon' }, { ...good, v: 1 }]) {
      const [report, fault] = hear('a', [bad, good]);
      deepEqual(report, ['report', 'p/d', { t: 1 }]);
      match(String(fault), /^payload-invalid,item 1 of 2/);
    }
  });

  it('removes no device from a retained list', async () => {
    const { hear } = await speak(
      profile(' [{ topic: a, each: value, device: item.id, online: true, retained: true }]'),
    );
    const gone = (list: unknown): unknown[] =>
      hear('a', list).flatMap(([kind, name]) => (kind === 'offline' ? [name] : []));
    deepEqual([[{ id: 'a' }], [{}, { id: 'b' }], []].map(gone), [[], [], ['p/a', 'p/b']]);
  });
});

describe('a subscription to the commands of a profile', () => {
  const topics =
    " [{ topic: 'up/{site}/{device}', report: value }]\ncommands: [{ topic: 'do/{site}/{device}/{name}' }]";

  it('identifies the device of the client, and sets the other placeholders of its topic', async () => {
    const other = {
      file: 'q.yaml',
      text: "product: q\ntopics: [{ topic: 'do/q/#' }, { topic: 'do/{device}/d1/up', report: value }]",
    };
    const { protocol, client, command } = await speak([other, profile(topics)]);
    for (const filter of ['do/+/d1/#', 'do/north/+/#', 'do/north/d2/#', 'up/north/d1']) {
      deepEqual(protocol.findCommandTarget(filter, client), undefined, filter);
    }
    deepEqual(protocol.findCommandTarget('do/north/d1/#', client), { product: 'p', id: 'd1' });
    deepEqual(command('p/d1', 'go')[0], 'do/north/d1/go');
  });

  it('identifies no device if it also matches the reports', async () => {
    const both = " [{ topic: 'p/{device}/up', report: value }]\ncommands: [{ topic: 'p/{device}/do/{name}' }]";
    const { protocol, client } = await speak(profile(both));
    const targets = ['p/d1/#', 'p/d1/do/#'].map((filter) => protocol.findCommandTarget(filter, client));
    deepEqual(targets, [undefined, { product: 'p', id: 'd1' }]);
  });

  it('identifies no device if the profile has onlineFor', async () => {
    const { protocol, client } = await speak(profile(`${topics}\nonlineFor: 1h`));
    deepEqual(protocol.findCommandTarget('do/north/d1/#', client), undefined);
  });
});

describe('a field that is missing from a payload', () => {
  const topics = `
  - { topic: 'up/{device}', time: value.ts, report: { t: value.t, power: { battery: value.bat } } }
  - { topic: 'all/{device}', each: value, report: { t: item.t } }
commands:
  - { topic: 'down/{device}', payload: { a: input.a, b: input.b } }`;

  it('drops only one value or the timestamp, and the remedy is logged', async () => {
    const { hear } = await speak(profile(topics));
    const [report, note] = hear('up/d', { t: 21, ts: 1_767_225_600_000 });
    deepEqual(report, ['report', 'p/d', { t: 21 }, 1_767_225_600_000]);
    match(String(note), /^unreadable,p\/d,value.bat: No such key: bat; .*value\.\?name/);
    deepEqual(hear('up/d', { bat: 9 })[0], ['report', 'p/d', { power: { battery: 9 } }]);
  });

  it('does not affect the other items of a list', async () => {
    const { hear } = await speak(profile(topics));
    const kinds = hear('all/d', [{ t: 1 }, {}, { t: 3 }]).map(([kind]) => kind);
    deepEqual(kinds, ['report', 'unreadable', 'report']);
  });

  it('still fails a message without any value, and a command', async () => {
    const { hear, command } = await speak(profile(topics));
    match(hear('up/d', { other: 1 }).join(), /^payload-invalid,value.t: No such key/);
    match(command('p/d', 'set', { a: 1 }).join(), /No such key: b/);
  });
});
