import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { ClusterError } from '../../../src/base/errors.ts';
import { compileRules } from '../../../src/features/rules/rule-compiler.ts';
import { combineRuleFileErrors, formatRuleFileError } from '../../../src/features/rules/rule-file-error.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

const good = 'name: r\nfrom: /a/{x}\nto: /b\n';

/** What is wrong, the file, and what a person reads. */
const faulty: readonly (readonly [title: string, text: string, ...faults: string[]])[] = [
  ['nothing at all', '', '1:1: expected a rule, found an empty file'],
  ['YAML that ends too early', 'name: "r\n', '2:1: expected well-formed YAML, found Missing closing "quote'],
  ['a name given twice', `${good}name: s\n`, '4:1: expected well-formed YAML, found Map keys must be unique'],
  [
    'a list where a rule should be',
    '- name: r\n',
    '1:1: expected a rule: a map with name, from, and to or command, found a list',
  ],
  [
    'a field that no rule has',
    `${good}when: value.x > 1\n`,
    '4:1: expected one of name, from, where, every, key, select, to, command, call, http, notify, stream, bridge, set, delay, steps, parallel, escalate, retry, onFailure, placement, each, with, window, aggregate, having, alarm, time, late, at, total, timeZone, strict, found "when"',
  ],
  [
    'everything missing',
    'placement: one\n',
    '1:1: expected a field "name": the name of the rule, unique in the cluster, found none',
    '1:1: expected a field "from": a topic pattern or a list of them, such as /device/boiler/{device}/message/property/report, found none',
    '1:1: expected an action, such as "to", "command" or "steps", found none',
  ],
  [
    'a name with a slash',
    'name: a/b\nfrom: /a\nto: /b\n',
    '1:7: expected a name of up to 63 letters, digits, . _ or -, found "a/b"',
  ],
  [
    'a map where a pattern should be',
    'name: r\nfrom: { a: 1 }\nto: /b\n',
    '2:7: expected a topic pattern or a list of them, such as /device/boiler/{device}/message/property/report, found a map',
  ],
  [
    'a pattern that cannot be',
    'name: r\nfrom:\n  - /a\n  - /a/b*\nto: /b\n',
    '4:5: expected a topic pattern, found pattern "/a/b*": segment 2 (b*) mixes a wildcard with text; a wildcard is a whole segment',
  ],
  [
    'a capture that expressions know as something else',
    'name: r\nfrom: /a/{value}\nto: /b\n',
    '2:7: expected a capture that is not called value, topic, headers, source, nowMs, found {value}',
  ],
  [
    'an expression that ends too early',
    `${good}where: value.x >\n`,
    '4:17: expected an expression, found Unexpected token: EOF',
  ],
  [
    'a name that no expression knows',
    `${good}where: value.x > 1 && valu.y\n`,
    `4:23: expected one of value, topic, headers, source, nowMs, x (a string is written with quotes of its own: '"text"'), found Unknown variable: valu`,
  ],
  [
    'a name that only one of two patterns captures',
    'name: r\nfrom: [ "/a/{x}", "/b/{y}" ]\nwhere: x == "1"\nto: /b\n',
    `3:8: expected one of value, topic, headers, source, nowMs (a string is written with quotes of its own: '"text"'), found Unknown variable: x`,
  ],
  [
    'a condition that is a number',
    `${good}where: 1 + 2\n`,
    '4:8: expected a condition, which is true or false, found an expression that gives int',
  ],
  [
    'types that do not meet',
    `${good}where: 'topic > 3'\n`,
    '4:9: expected an expression, found no such overload: string > int',
  ],
  [
    'a fault on the second line of a block',
    `${good}where: |\n  value.x > 1 &&\n  velue.y\n`,
    `6:3: expected one of value, topic, headers, source, nowMs, x (a string is written with quotes of its own: '"text"'), found Unknown variable: velue`,
  ],
  [
    'a text without quotes of its own, deep in a select',
    `${good}select:\n  deep:\n    - unit: Celsius\n`,
    `6:13: expected one of value, topic, headers, source, nowMs, x (a string is written with quotes of its own: '"text"'), found Unknown variable: Celsius`,
  ],
  [
    'a time that is no number',
    `${good}everyMs: soon\n`,
    '4:10: expected the least time between two outputs, such as 5s (a number above 0 with ms, s, m, h or d), found "soon"',
  ],
  [
    'a time of nothing',
    `${good}everyMs: 0\n`,
    '4:10: expected the least time between two outputs, such as 5s (a number above 0 with ms, s, m, h or d), found number 0',
  ],
  ['a placement that there is not', `${good}placement: two\n`, '4:12: expected one of one, spread, found "two"'],
  [
    'an alias',
    'name: &n r\nfrom: /a\nto: *n\n',
    '3:5: expected a topic, such as /alarm/{device}, found an alias; rules take none',
  ],
  [
    'a topic with a wildcard',
    'name: r\nfrom: /a\nto: /b/*\n',
    '3:5: expected a topic, found "/b/*": it has the wildcard *, which only patterns may have',
  ],
  [
    'a lone brace in a topic',
    'name: r\nfrom: /a\nto: /b/{x\n',
    '3:8: expected an expression in braces, such as {device}, found a lone {',
  ],
  [
    'a brace that holds an unknown name',
    'name: r\nfrom: /a/{x}\nto: /b/{x}/{z}\n',
    `3:13: expected one of value, topic, headers, source, nowMs, x (a string is written with quotes of its own: '"text"'), found Unknown variable: z`,
  ],
  [
    'a rule that would listen to itself',
    'name: r\nfrom: /a/**\nto: /a/b\n',
    '3:5: expected a topic that the rule does not listen to itself, found /a/b',
  ],
  [
    'a command without its device',
    'name: r\nfrom: /a\ncommand: { product: p, name: fan }\n',
    `3:10: expected a field "device": the device's id, such as '{device}', found none`,
  ],
  [
    'a command that is a text',
    'name: r\nfrom: /a\ncommand: fan\n',
    '3:10: expected a command: a map with product, device and name, found "fan"',
  ],
  [
    'a second rule of the same name',
    `${good}---\n${good}`,
    '5:7: expected a name of its own, found r, which rule.yaml has',
  ],
  ['= for a comparison', `${good}where: value.x = 3\n`, '4:16: expected == to compare, found ='],
  ['=== for a comparison', `${good}where: value.x === 3\n`, '4:16: expected ==, found ==='],
  ['!== for a comparison', `${good}where: value.x !== 3\n`, '4:16: expected !=, found !=='],
  ['and between conditions', `${good}where: value.x and value.y\n`, '4:16: expected &&, found and'],
  ['OR between conditions', `${good}where: value.x OR value.y\n`, '4:16: expected ||, found OR'],
  ['not before a condition', `${good}where: not value.x\n`, '4:8: expected !, found not'],
  ['one & between conditions', `${good}where: value.x > 1 & value.y > 1\n`, '4:20: expected &&, found &'],
  [
    'a sentence without quotes of its own',
    `${good}select: { text: is hot }\n`,
    `4:17: expected a string in quotes of its own: '"is hot"', found is hot`,
  ],
  [
    'a number that is added to a text',
    `${good}select: '"a" + nowMs'\n`,
    '4:10: expected string(…) around a number that is added to a string, found no such overload: string + double',
  ],
  [
    'a number with a comma',
    `${good}where: value.x > 31,5\n`,
    '4:19: expected a number with a decimal point, found 1,5',
  ],
  ['a constant with a capital letter', `${good}where: value.x == True\n`, '4:19: expected true, found True'],
  [
    'a tab in the indentation',
    `${good}select:\n\ta: x\n`,
    '5:1: expected spaces, because YAML allows no tabs in the indentation, found a tab',
  ],
  [
    'the marks of a Markdown page',
    `\`\`\`yaml\n${good}\`\`\`\n`,
    '1:1: expected YAML without the marks of a Markdown page, found ```',
  ],
  [
    'a text in another script without quotes of its own',
    `${good}select: { text: 熱い }\n`,
    `4:17: expected a string in quotes of its own: '"熱い"', found 熱い`,
  ],
  ['typographic quotes', `${good}where: value.x == “on”\n`, `4:19: expected straight quotes: " or ', found “`],
  ['full-width characters', `${good}where: value.x ＞ 1\n`, '4:16: expected >, found ＞'],
  [
    'a function of another language',
    `${good}where: topic.includes("x")\n`,
    `4:8: expected contains("…"), found no matching overload for 'string.includes(string)'`,
  ],
  [
    'a date without quotes of its own',
    `${good}select: { since: 2024-01-01 }\n`,
    `4:18: expected a date as timestamp("2024-01-01T00:00:00Z"), or as a string with quotes of its own: '"2024-01-01"', found 2024-01-01`,
  ],
  [
    'a merged map',
    `${good}select:\n  <<: { a: 1 }\n`,
    '5:3: expected each field by itself; rules merge no maps, found <<',
  ],
  [
    'several things at once, each in its place',
    'name: r\nfrom: /a/{x}\nwhere: y\neveryMs: -1\nto: /b/{q}\n',
    `3:8: expected one of value, topic, headers, source, nowMs, x (a string is written with quotes of its own: '"text"'), found Unknown variable: y`,
    '4:10: expected the least time between two outputs, such as 5s (a number above 0 with ms, s, m, h or d), found number -1',
    `5:9: expected one of value, topic, headers, source, nowMs, x (a string is written with quotes of its own: '"text"'), found Unknown variable: q`,
  ],
];

describe('a rule file', () => {
  for (const [title, text, ...expected] of faulty) {
    it(`is rejected for ${title}, with the position and what was expected`, () => {
      assert.deepEqual(
        faultsOf(text),
        expected.map((line) => `rule.yaml:${line}`),
      );
    });
  }

  it('reports all invalid expressions in one error', () => {
    const text = 'name: r\nfrom: /a/{x}\nwhere: y\nkey: z\nto: /b/{q}\n';
    assert.deepEqual(
      faultsOf(text).map((line) => line.split(':').slice(1, 3).join(':')),
      ['3:8', '4:6', '5:9'],
    );
    const result = compileRules([{ file: 'rule.yaml', text }], new Simulator({ seed: 1 }));
    assert.ok(result.kind === 'faulty');
    const error = combineRuleFileErrors(result.faults);
    assert.ok(error instanceof ClusterError && error.code === 'invalid-options');
    assert.equal(error.message.split('\n  example: ').length, 4);
  });

  it('is read with the white space and the quoted numbers that editors and programs write', () => {
    const rule = `${good}where: value.x > 1\neveryMs: "5000"\nselect:\n  a: x\n`;
    for (const text of [
      rule,
      rule.replaceAll('\n', '\r\n'),
      rule.replaceAll('\n', '\r'),
      rule.replaceAll(': ', ':\u00a0'),
      rule.replace('  a:', '\u00a0\u00a0a:'),
      rule.replace('x > 1', 'x\u00a0>\u00a01'),
    ]) {
      assert.deepEqual(faultsOf(text), [], JSON.stringify(text));
    }
  });

  it('may hold several rules', () => {
    const text = `${good}---\n${good.replace('name: r', 'name: s')}`;
    const result = compileRules([{ file: 'rule.yaml', text }], new Simulator({ seed: 1 }));
    assert.deepEqual(result.kind === 'rules' ? result.rules.map(({ name }) => name) : result.faults, ['r', 's']);
  });

  it('of the demo is well formed', () => {
    const file = 'examples/demo/rules/climate.yaml';
    const result = compileRules([{ file, text: readFileSync(file, 'utf8') }], new Simulator({ seed: 1 }));
    assert.deepEqual(result.kind === 'faulty' ? result.faults.map((fault) => formatRuleFileError(fault)) : [], []);
  });
});

function faultsOf(text: string): string[] {
  const result = compileRules([{ file: 'rule.yaml', text }], new Simulator({ seed: 1 }));
  return result.kind === 'faulty' ? result.faults.map((fault) => formatRuleFileError(fault)) : [];
}
