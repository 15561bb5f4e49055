import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { stringify } from 'yaml';
import { findYamlLimits } from '../../src/config/yaml-limits.ts';
import { parseYaml, type YamlOptions } from '../../src/config/yaml.ts';
import { fuzzRuns } from '../fuzz-runs.ts';

const limits = { tokensMax: 1000, lengthMax: 10_000, marksMax: 50 };
const read = (text: string): unknown[] => [...parseYaml(text, { file: 'f', limits })];
const lines = (count: number, line: (at: number) => string): string =>
  Array.from({ length: count }, (_, at) => `${line(at)}\n`).join('');

describe('the limits of a YAML document', () => {
  const refused: readonly (readonly [string, string, RegExp])[] = [
    ['open brackets', '['.repeat(900_000), /f:1:\d+: the document has more than 100 levels/],
    ['nested items', '- '.repeat(200), /100 levels/],
    ['a flat list', `x: [${'1,'.repeat(480_000)}]`, /1000 tokens/],
    ['many keys', lines(12_000, (at) => `k${at}: 1`), /f:250:8: .* 1000 tokens/],
    ['mistakes outside a document', ']'.repeat(2000), /1000 tokens/],
    ['wrong escapes', `a: "${String.raw`\q`.repeat(2000)}"`, /1000 tokens/],
    ['a block of many lines', `a: |\n${' a\n'.repeat(2000)}`, /1000 tokens/],
    ['a long text', `a: ${'x'.repeat(10_000)}`, /10000 characters/],
    ['many tags', lines(51, () => '- !hidden'), /50 aliases and tags/],
    ['aliases of a text', `- &a ${'x'.repeat(4000)}\n- *a\n- *a`, /10000 characters, with those that aliases/],
    ['aliases of empty lists', `- &a0 []\n${lines(20, (at) => `- &a${at + 1} [*a${at}, *a${at}]`)}`, /1000 names/],
    ['depth by an alias', `- &a ${'['.repeat(60)}${']'.repeat(60)}\n- ${'['.repeat(60)}*a${']'.repeat(60)}`, /levels/],
  ];
  for (const [name, text, message] of refused) {
    it(`refuse ${name}`, () => assert.throws(() => read(text), { code: 'too-large', message }));
  }

  it('apply per document, and not to stored documents @slow', () => {
    assert.equal(read(lines(20, () => `---\n[${'1,'.repeat(400)}]`)).length, 20);
    assert.equal([...parseYaml(`[${'1,'.repeat(600)}]`)].length, 1);
  });

  it('grow with the heap for an operator', () => {
    assert.deepEqual(
      [0, 2 ** 28, 2 ** 32].map((bytes) => findYamlLimits(bytes).tokensMax),
      [100_000, 131_072, 2_097_152],
    );
  });

  it('do not affect a document that is within them @slow', async () => {
    const outline = (text: string, options: YamlOptions): unknown =>
      Array.from(parseYaml(text, options), (one) => [
        one.tree.range,
        one.positionAt(one.tree.range[1]),
        one.findError(),
      ]);
    const signs = fc.constantFrom(
      'a',
      ': ',
      '- ',
      '\n',
      '  ',
      '[',
      ']',
      '{',
      ',',
      '"',
      '|',
      '---\n',
      '#',
      '&a ',
      '*a ',
    );
    const texts = fc.oneof(
      fc.array(signs, { maxLength: 30 }).map((parts) => parts.join('')),
      fc.jsonValue({ maxDepth: 3 }).map((value) => stringify(value)),
    );
    await fc.assert(
      fc.property(texts, (text) => assert.deepEqual(outline(text, { limits: findYamlLimits(0) }), outline(text, {}))),
      fuzzRuns(300),
    );
  });
});
