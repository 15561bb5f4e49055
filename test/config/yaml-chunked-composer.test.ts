import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { isNode, stringify, visit } from 'yaml';
import { findYamlLimits } from '../../src/config/yaml-limits.ts';
import { parseYaml, parseYamlInSlices, withYaml, type YamlDocument } from '../../src/config/yaml.ts';
import { Simulator } from '../../src/testing/simulator.ts';

const runs = { seed: Number(process.env['FUZZ_SEED'] ?? 1), numRuns: Number(process.env['FUZZ_RUNS'] ?? 600) / 100 };
const many = (length: number, make: (at: number) => string): string =>
  Array.from({ length }, (_, at) => make(at)).join('');

/** All that readers take from a document. */
function describeDocument(document: YamlDocument): unknown {
  if (document.findError() !== undefined) return 'wrong';
  const places: string[] = [];
  visit(document.tree, (_key, node) => {
    if (isNode(node)) places.push(`${node.range?.join()} ${node.tag}`);
  });
  return { ...document.values(), places, files: document.namedFiles() };
}

function compare(text: string): number {
  const steps = [...parseYamlInSlices(text)];
  const documents = steps.filter((step) => step !== undefined);
  assert.deepEqual(documents.map(describeDocument), Array.from(parseYaml(text), describeDocument));
  return steps.length - documents.length;
}

describe('YAML that is parsed in slices', function () {
  this.timeout(600_000);

  const texts = {
    'a map with comments': `a: &a 1\n${many(900, (at) => `# c\nk${at}: [*a, !file f] # d\n`).replaceAll('*a', '1')}z: *a\n# end\n`,
    'nested lists': many(3, () => `-\n${many(1100, (at) => (at % 7 === 0 ? '  -\n' : `  - ${at}\n`))}`),
    'lists and maps in brackets': `{a: [${many(1500, (at) => `${at}, # c\n `)}], ${many(900, (at) => `k${at}: ,`)}}`,
    'a list that ends with a piece': `[${many(1000, () => '1,')}1]\n---\n[${many(1001, () => '1,')}]`,
    'a document with directives': `%YAML 1.1\n%TAG !s! tag:yaml.org,2002:\n---\n${many(800, () => '- yes\n- !s!str 1\n')}`,
    'a long text with escapes': `a: "${many(4000, (at) => `word ${at} of it \\u00e4\\"${at % 3 === 0 ? ' \n\n  ' : ''}`)}" # c\nb: 1`,
    'a set': `a: !!set\n${many(900, (at) => `  ? k${at}\n`)}`,
  };
  for (const [name, text] of Object.entries(texts)) {
    it(`gives the same tree for ${name}`, () => {
      for (const document of parseYaml(text)) assert.equal(document.findError(), undefined);
      assert.ok(compare(text) >= 2);
    });
  }

  it('gives the same tree or an error for any large value with any corruption @slow', async () => {
    const styles = fc.constantFrom('block' as const, 'flow' as const);
    const signs = fc.constantFrom('', ',', ':', '- ', '\n', ' ', '#', ']', '}', '? ', '"', '&a ');
    const items = fc.array(fc.jsonValue({ maxDepth: 2 }), { minLength: 1, maxLength: 5 });
    const property = fc.property(items, styles, signs, fc.nat(), (some, collectionStyle, sign, place) => {
      const list = Array.from({ length: 1100 }, (_, at) => some[at % some.length]);
      const text = stringify(
        { list, map: Object.fromEntries(list.slice(400).entries()) },
        { collectionStyle, aliasDuplicateObjects: false },
      );
      compare(text.slice(0, place % text.length) + sign + text.slice(place % text.length));
    });
    await fc.assert(property, runs);
  });

  it('reports a syntax error and a duplicate key in an early chunk at their positions @slow', () => {
    for (const wrong of ['k0: 1\n', ' a: b: c\n', 'a: [1,,2]\n']) {
      const text = many(2000, (at) => (at === 700 ? wrong : `k${at}: 1\n`));
      const sliced = [...parseYamlInSlices(text)].find((step) => step !== undefined);
      const [whole] = parseYaml(text);
      assert.notEqual(sliced?.findError(), undefined);
      assert.deepEqual(sliced?.findError(), whole?.findError());
    }
  });

  it('reports only a few errors for a long run of commas', () => {
    const document = [...parseYamlInSlices(`[a${','.repeat(5000)}]`)].find((step) => step !== undefined);
    assert.equal(document?.tree.errors.length, 7);
  });

  it('rejects a very large untrusted set, because it cannot be split', () => {
    const text = `!!set {${many(6000, (at) => `k${at},`)}}`;
    assert.throws(() => [...parseYamlInSlices(text, { limits: findYamlLimits(0) })], { code: 'too-large' });
  });

  it('is parsed once for all readers within withYaml, and not cached afterwards', async () => {
    const simulator = new Simulator({ seed: 1 });
    const text = texts['nested lists'];
    const first = (): unknown => parseYaml(text).next().value;
    const same = withYaml(simulator, text, () => first() === first());
    await simulator.runAsync(100);
    assert.equal(await same, true);
    assert.notEqual(first(), first());
  });
});
