import { deepEqual, equal, match, ok, throws } from 'node:assert/strict';
import * as fc from 'fast-check';
import { ClusterError } from '../../../../../src/base/errors.ts';
import { EntityValues } from '../../../../../src/features/devices/protocols/home-assistant/entity-values.ts';
import { compileTemplate } from '../../../../../src/features/devices/protocols/home-assistant/value-template.ts';
import { speak } from '../speaker.ts';
import { fuzzRuns } from '../../../../fuzz-runs.ts';

const json = { a: { 'b-c': [4, 5] }, on: false, p: 12.5, color: '10,20,30,40', none: null, word: 'left_hold' };
const run = (text: string): unknown => compileTemplate(text)({ value: '215', json, nowMs: 1_767_607_200_000 });

describe('Home Assistant templates', () => {
  it('return no value if a field that they interpolate is missing from the message', () => {
    equal(run('{"version":"{{ value_json.update.version }}","power":{{ value_json.p }}}'), undefined);
    equal(compileTemplate('{"tone":"{{ tone }}"}')({ value: 'ON' }), '{"tone":""}');
  });

  it('leave a JSON light unchanged if the message has no state', () => {
    const read = new EntityValues({ platform: 'light', schema: 'json' }, 'light').createStateDecoder(undefined);
    const results = [{ state: 'ON' }, { temperature: 23 }].map((data) =>
      read({ value: JSON.stringify(data), json: data }),
    );
    deepEqual(results, [{ state: 'ON' }, undefined]);
  });

  it('evaluate common expressions', () => {
    const results: [string, unknown][] = [
      ["{{ value_json['a']['b-c'][1] }}", 5],
      ['{{ (value | float / 100 + 1) | round(0) }}', 3],
      ["{{ 'ON' if value | int > 200 and not value_json.on else 'OFF' }}", 'ON'],
      ['{% if value_json.on %}A{% elif value_json.x is not defined %}B{% else %}C{% endif %}', 'B'],
      ['{{ value_json.x | default(-1) }}', -1],
      ["{{ (1 if value_json.on) | default('d') }}", 'd'],
      ['{"v": {{ value }}}', '{"v": 215}'],
      ["{{ value_json.get('x', 7) }}", 7],
      ["{{ value_json.get('x') is none }}", true],
      ["{{ value_json.color.split(',')[0:3] | join(' ') }}", '10 20 30'],
      ["{{ value_json.color.split(',')[-1] | int }}", 40],
      ["{{ value_json.color | replace(',', ';', 2) }}", '10;20;30,40'],
      ["{{ 'p' in value_json and 'x' not in value_json and 4 in value_json.a['b-c'] }}", true],
      ['{{ value_json.word | float(default=0) }}', 0],
      ["{{ value_json.none | default('-', True) }}", '-'],
      ['{{ -value_json.p }}', -12.5],
      ['{{ -7 % 3 }} {{ 7 // 2 }} {{ 2 ** 3 }} {{ 1 ~ 2 }}', '2 3 8 12'],
      ['{{ 1 < value_json.p < 10 }}', false],
      ["{{ {'a': {'b': 1}}['a'].b }}", 1],
      ["{{ '%02x-%.2f' | format(10, 1.5) }} {{ '%d%%' % 5 }} {{ '{:04d}'.format(12) }}", '0a-1.50 5% 0012'],
      ["{{ 'ff' | int(base=16) }}", 255],
      ["{{ 'abcdefghij' | truncate(6, True, '', 0) }}", 'abcdef'],
      ['{{ [value_json.p, 3] | min }}', 3],
      ['{{ value_json.on | lower }}', 'false'],
      ['a {{- 1 -}} b {# note #}', 'a1b'],
      ['{% if true %} {{ value_json.p }} {% endif %}', 12.5],
      ['{% for n in range(5) if n is odd %}{{ n }}{{ "," if not loop.last }}{% endfor %}', '1,3'],
      ['{% set n = 1 %}{% for m in [2] %}{% set n = m %}{% endfor %}{{ n }}', 1],
      [
        '{% set s = namespace(n=0) %}{% for m in [2, 3, 4] %}{% if m > 3 %}{% break %}{% endif %}{% set s.n = s.n + m %}{% endfor %}{{ s.n }}',
        5,
      ],
      ["{{ [('a', 1), ('b', 2)] | rejectattr(0, 'eq', 'a') | map(attribute=1) | first }}", 2],
      [
        "{{ dict(zip(['side', 'how'], (value_json.word | regex_findall('(?P<s>[a-z]+)_(.+)'))[0])) | to_json }}",
        '{"side":"left","how":"hold"}',
      ],
      [String.raw`{{ value | regex_replace('(\d)1', '\\1-') }}`, '2-5'],
      ["{{ now().strftime('%Y-%m-%d %H:%M') }}", '2026-01-05 10:00'],
      ['{{ value_json.x.y | float * 2 }}', undefined],
    ];
    for (const [text, result] of results) equal(run(text), result, text);
  });

  it('can access only their input, and cannot modify it', () => {
    for (const text of ['value_json.constructor', 'value_json.__proto__', 'value.length', 'process']) {
      equal(run(`{{ ${text} }}`), undefined);
    }
    throws(() => run('{{ value.constructor() }}'), /the method constructor is not supported/);
    throws(() => run('{% set value_json.p = 1 %}'), /only a namespace/);
    throws(() => run('{% include "a" %}'), /'include' is not supported/);
    deepEqual(run('{% set s = namespace() %}{% set s.__proto__ = 1 %}{{ s.keys() }}'), ['__proto__']);
  });

  it('abort when they need too much time or memory', () => {
    const grow = (step: string): string =>
      `{% set s = namespace(a='ab') %}{% for n in range(99) %}{% set s.a = ${step} %}{% endfor %}{{ s.a }}`;
    for (const text of [
      '{% for a in range(999) %}{% for b in range(999) %}{% endfor %}{% endfor %}',
      ...['s.a ~ s.a', '[s.a, s.a]', 's', "s.a.replace('a', s.a ~ s.a)", 's.a.join(s.a)', '[s.a] | tojson'].map(grow),
      "{{ value | regex_match('((a{9}){9}){9}' ~ range(60) | join) }}",
      `{{ ${'('.repeat(200)}1${')'.repeat(200)} }}`,
      `{{ ${'-'.repeat(3000)}1 }}`,
    ]) {
      throws(() => run(text), /too many steps|too deeply|more than/, text);
    }
  });

  it('are charged steps for searches, wide character classes and output', () => {
    const value = 'a'.repeat(65_000);
    const sought = "(value[:16000] ~ 'b' ~ value[:16000])";
    const classes = `'a' | regex_match('(?i)${'[B-\uffff]'.repeat(48)}')`;
    for (const text of [`${sought} in value`, `value.split(${sought})`, `value.find(${sought})`, classes]) {
      throws(() => compileTemplate(`{{ ${text} }}`)({ value }), /too many steps|more than/, text);
    }
    const budget = { steps: 10_000 };
    compileTemplate('{% set s = namespace() %}{{ s }}{% set s.a = value %}')({ value, budget });
    ok(budget.steps < 6000, String(budget.steps));
  });

  it('are charged steps for each timestamp that they parse or format', () => {
    for (const text of [
      'now()',
      '5 | as_timestamp',
      '5 | timestamp_utc',
      '5 | timestamp_custom',
      'value.timestamp()',
    ]) {
      const budget = { steps: 1000 };
      compileTemplate(`{{ ${text} }}`)({ value: '5', budget });
      ok(budget.steps < 1000 - 16, text);
    }
  });

  it('treat a long integer as a number in an addition', () => {
    equal(compileTemplate('{{ value_json.n + 1000 }}')({ value: '', json: { n: '10000000000000000' } }), 1e16 + 1000);
  });

  it('return a value or an error for any source, and never affect the value of another entity @slow', async () => {
    const { hear } = await speak('homeassistant');
    const hearWith = (template: string): unknown[][] => {
      const components = { a: { p: 'sensor', val_tpl: template }, b: { p: 'sensor', val_tpl: '{{ value_json.a }}' } };
      hear('homeassistant/device/d/config', { dev: { ids: 'd' }, stat_t: 's', cmps: components });
      return hear('s', { a: 1 });
    };
    const word = fc.constantFrom(
      ...`value value_json . a [ ] ( ) { } : , | int round join split map first range( dict( namespace( format regex_findall( if else not in is defined + / % - ~ 1 0 "x" '%d' }} {{ {% %} for set = endfor endif`.split(
        ' ',
      ),
    );
    await fc.assert(
      fc.property(fc.array(word), (words) => {
        const text = `{{ value ${words.join(' ')} }}`;
        try {
          run(text);
        } catch (error) {
          ok(error instanceof ClusterError && error.code === 'protocol', String(error));
        }
        match(JSON.stringify(hearWith(text)[0]), /^\["report",.*"b":1/);
      }),
      { ...fuzzRuns(3000), examples: [[['~ range(value_json.x)']]] },
    );
  });
});
