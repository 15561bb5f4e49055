import assert from 'node:assert/strict';
import { mock } from 'node:test';
import * as fc from 'fast-check';
import { type CST, Parser, stringify } from 'yaml';
import { must } from '../../src/base/assert.ts';
import { readField } from '../../src/base/errors.ts';
import { parseWithin } from '../../src/config/yaml-limits.ts';
import { parseYaml, type YamlDocument } from '../../src/config/yaml.ts';
import { fuzzRuns } from '../fuzz-runs.ts';

const open = (text: string): YamlDocument => must([...parseYaml(text, { merge: true })][0], 'a document');

function attempt(make: () => unknown): unknown {
  try {
    return make();
  } catch (error) {
    return String(error);
  }
}

describe('the value of a YAML document', function () {
  this.timeout(600_000);

  it('matches that of the library', async () => {
    const compare = (text: string): void => assert.deepEqual(open(text).values().value, open(text).tree.toJS());
    await fc.assert(
      fc.property(fc.jsonValue(), (value) => compare(stringify(value))),
      fuzzRuns(100),
    );
    const rare = [
      'a: &a {x: 1}\nb: {<<: *a}',
      'a: {<<: {x: 1}}',
      '__proto__: {a: 1}',
      'toString: 1',
      '? \n: 1',
      '{a, b: }',
      '[a: 1, ? b]',
    ];
    for (const text of [...rare, 'a: !!set {b}', 'a: !!omap [b: 1]', 'a: !!binary YQ==', 'a: !other [1]']) {
      compare(text);
    }
  });

  it('matches the result or error of the library, with aliases, merges and tags @slow', async () => {
    const { node } = fc.letrec<{ node: string }>((tie) => {
      const key = fc.constantFrom('a', 'b', '1', '~', '<<', '<<', '"<<"', '__proto__', '&x k', '*y ');
      const pairs = fc
        .uniqueArray(fc.tuple(key, tie('node')), { maxLength: 3, selector: ([name]) => name })
        .map((all) => all.map((pair) => pair.join(': ')).join(', '));
      const collection = fc.oneof(
        fc.array(tie('node'), { maxLength: 3 }).map((items) => `[${items.join(', ')}]`),
        fc.tuple(fc.constantFrom('', '', '!!map ', '!other '), pairs).map(([tag, text]) => `${tag}{${text}}`),
        fc.tuple(fc.constantFrom('!!omap', '!!pairs'), pairs).map(([tag, text]) => `${tag} [${text}]`),
      );
      const anchored = fc.tuple(fc.constantFrom('', '', '&x ', '&y '), collection).map((parts) => parts.join(''));
      const leaf = fc.constantFrom('1', '&y 2', '*x ', '*y ', '!!set {a, 1}', `[${'*x , '.repeat(40)}]`);
      return { node: fc.oneof({ maxDepth: 3 }, leaf, anchored, anchored) };
    });
    const property = fc.property(node, node, fc.boolean(), (first, second, merge) => {
      const text = `x: &x {a: 0, c: 0}\ny: &y {d: *x }\nfirst: ${first}\nsecond: ${second}`;
      const document = must([...parseYaml(text, { merge })][0], 'a document');
      if (document.tree.errors.length > 0) return;
      assert.deepEqual(
        attempt(() => document.values().value),
        attempt(() => document.tree.toJS()),
      );
    });
    await fc.assert(property, fuzzRuns(100));
  });

  it('is built without the library, even with aliases, merges and tags', () => {
    const document = open('a: &a {x: 01}\nb: {<<: [*a], 2: *a}\nc: !!set {d}\ne: !!omap [f: *a]\ng: !!pairs [h: 1]');
    const toJs = mock.method(document.tree, 'toJS');
    assert.deepEqual(readField(document.values().asWritten, 'b'), { x: '01', 2: { x: '01' } });
    assert.equal(toJs.mock.callCount(), 0);
  });

  it('is built in slices @slow', () => {
    const document = open(`a:\n${Array.from({ length: 5000 }, (_, at) => `  f${at}: 01\n`).join('')}`);
    assert.equal([...document.valuesInSlices()].length, 3);
  });
});

describe('a long YAML flow sequence', function () {
  this.timeout(600_000);
  const parse = (parser: Parser, text: string): Generator<CST.Token | undefined> =>
    parseWithin(parser, text, undefined, () => assert.fail());

  it('gets the same tree as from the library @slow', async () => {
    const item = fc.constantFrom(
      '1',
      '"a" ',
      "'b' # c\n ",
      '*x',
      '&x [1] ',
      '{a: 1}',
      'a: 1',
      '? a',
      'a: ',
      '',
      '!t',
      '"a" "b"',
      '|',
    );
    const property = fc.property(fc.array(item, { minLength: 1, maxLength: 8 }), (items) => {
      const text = `[${Array.from({ length: 1100 }, (_, at) => items[at % items.length]).join(',')}]`;
      assert.deepEqual(
        [...parse(new Parser(), text)].filter((token) => token !== undefined),
        [...new Parser().parse(text)],
      );
    });
    await fc.assert(property, fuzzRuns(15));
  });

  it('is processed incrementally, and leaves few items for the final step', () => {
    const parser = new Parser();
    let pauses = 0;
    for (const token of parse(parser, `[${'1,'.repeat(4000)}1]`)) {
      const list = parser.stack[1];
      if (token !== undefined || list?.type !== 'flow-collection') continue;
      pauses += 1;
      assert.ok(list.items.filter(({ value }) => value === undefined).length <= 1);
    }
    assert.ok(pauses >= 4);
  });
});
