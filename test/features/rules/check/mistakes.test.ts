import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { fieldExamples, ruleExample } from '../../../../src/features/rules/check/field-examples.ts';
import { findHint } from '../../../../src/features/rules/check/rule-hints.ts';
import { compileRules } from '../../../../src/features/rules/rule-compiler.ts';
import { formatRuleFileError, type RuleFault } from '../../../../src/features/rules/rule-file-error.ts';
import type { ThingModel } from '../../../../src/features/devices/api/product.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

const boiler: ThingModel = {
  properties: { temperature: { type: 'number' }, place: { type: 'object', fields: { lat: { type: 'number' } } } },
  events: { leak: {} },
  commands: { fan: { input: { type: 'object', fields: { on: { type: 'boolean' } } } } },
};
const head = 'name: r\nfrom: /device/boiler/{device}/message/**\n';

/** The rest of a rule, its only fault, and the field of the example. */
const mistakes: readonly (readonly [string, RegExp, string])[] = [
  ['where: value.properties.temperatur > 1\nto: /a', /3:25: .*did you mean temperature/, 'where'],
  ['to: /a/{value.properties.place.lon}', /3:32: .*\(lat\), found "lon"/, 'to'],
  ['steps: [{ command: { product: boiler, device: d, name: Fan } }]', /command of boiler.*did you mean fan/, 'command'],
  ['command: { product: boiler, device: d, name: fan, input: { speed: 1 } }', /input of fan \(on\)/, 'command'],
  ['command: { product: p, device: {device}, name: x }', /begins with \{ needs quotes/, 'command'],
  ['where: ! value.on\nto: /a', /3:8: expected single quotes/, 'where'],
  ['where: !has(value.on)\nto: /a', /3:8: expected single quotes/, 'where'],
  ['to: /a\nselect: value.on ? 1 : 2', /4:9: expected single quotes/, 'select'],
  ['to: /a\nselect: previous', /each: device/, 'select'],
  ['to: /a\nTo: /b', /the field to once/, '{ name'],
  ['steps: [{ delay: 5 }]', /with ms, s, m, h or d/, 'delay'],
  ['steps: [{ to: /a, stream: b }]', /one action in each step/, 'steps'],
  ['steps: [{ name: device, select: 1 }]', /do not have yet/, 'name'],
  ['parallel: [{ name: a, select: 1 }, { to: /a, select: a }]', /Unknown variable: a/, 'select'],
  ["http: { url: 'http://{device}/a' }", /a host without/, 'http'],
];

describe('errors in rules', () => {
  for (const [rest, expected, field] of mistakes) {
    it(`are found in ${JSON.stringify(rest)}`, () => {
      const faults = faultsOf(head + rest);
      assert.match(faults.map((fault) => formatRuleFileError(fault)).join('\n'), expected);
      assert.deepEqual(
        faults.map(({ example }) => example?.split(':')[0]),
        [field],
      );
    });
  }

  it('are not reported where the model cannot decide', () => {
    assert.deepEqual(faultsOf(`${head}to: /a\nwhere: value.properties["x"] > value.properties.size()`), []);
    assert.deepEqual(faultsOf('name: r\nfrom: [/device/boiler/*/**, /b]\nto: /a\nselect: value.properties.x'), []);
    assert.equal(faultsOf('name: r\nfrom: /device/boiler/*/message/event/laek\nto: /a').length, 1);
  });

  it('come with examples that work', () => {
    const windowed = ['window', 'aggregate', 'having', 'time', 'late'];
    const ofStep = ['if', 'else', 'forEach', 'delay', 'optional'];
    const others = Object.keys(fieldExamples).filter(
      (name) => ![...windowed, ...ofStep, 'at', 'timeZone', 'total'].includes(name),
    );
    for (const text of [
      ruleExample,
      linesOf(others.filter((name) => name !== 'every')),
      linesOf(others.filter((name) => name !== 'alarm' && name !== 'escalate')),
      linesOf(['name', 'from', 'each', 'stream', ...windowed]),
      linesOf(['name', 'at', 'timeZone', 'stream']),
      linesOf(['name', 'from', 'total', 'stream']),
      `${head}steps:\n  - ${linesOf(ofStep).replaceAll('\n', '\n    ')}`,
    ]) {
      assert.deepEqual(faultsOf(text), []);
    }
  });

  it('never crash the parser @slow', async () => {
    const whole = linesOf(['name', 'from', 'where', 'command', 'http', 'notify', 'steps', 'retry', 'onFailure']);
    const piece = fc.constantFrom(
      '',
      '!',
      '{',
      '}',
      '[',
      ': ',
      '\n',
      '\n- ',
      '*a',
      '&a ',
      '? ',
      '"',
      '\t',
      '\n---\n',
      '%',
      '__proto__',
      ',',
    );
    const property = fc.property(fc.nat(whole.length), fc.nat(12), piece, (at, cut, added) =>
      faultsOf(whole.slice(0, at) + added + whole.slice(at + cut)).every(
        ({ line, column }) => line >= 1 && column >= 1,
      ),
    );
    await fc.assert(property, { seed: 1, numRuns: 300 });
  });

  it('that only show at run time get a hint', () => {
    assert.match(findHint(['room/+/t'], {}) ?? '', /wildcards of MQTT/);
    assert.match(findHint(['/küche/*'], {}, ['/Ku\u0308che/1']) ?? '', /letter case/);
    assert.match(findHint(['/room/*'], {}, ['/mqtt/room/1']) ?? '', /begins with \/mqtt/);
    assert.match(findHint(['/a'], { in: 2, filtered: 2 }) ?? '', /where was false/);
    assert.equal(findHint(['/a'], { in: 2, filtered: 1, published: 1, unheard: 0 }), undefined);
    // After a restart, three stored values have lacked the field, and three events have had it.
    const restarted = { in: 92, matched: 95, unknown: 92, published: 0 };
    for (const out of [0, 3]) assert.equal(findHint(['/a'], { ...restarted, out }), undefined);
  });
});

function linesOf(names: readonly string[]): string {
  return names.map((name) => [name, fieldExamples[name]].join(': ')).join('\n');
}

function faultsOf(text: string): readonly RuleFault[] {
  const result = compileRules([{ file: 'r', text }], new Simulator({ seed: 1 }), {
    findModel: (name) => (name === 'boiler' ? boiler : undefined),
  });
  return result.kind === 'faulty' ? result.faults : [];
}
