import assert from 'node:assert/strict';
import { yamlToRules } from '../../testing/scenarios/rules/sim-rules.ts';
import { readSources } from '../../../src/state/resources/read-sources.ts';
import type { StoredResource } from '../../../src/state/resources/stored-resource.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { Plant } from './plant.ts';

const config = (name: string): string => `kind: config\nname: ${name}\nvalue: 1\n`;
const [a, b] = [config('a'), config('b')];

async function read(text: string): Promise<StoredResource[]> {
  const { drafts, faults } = await readSources([{ file: 'f', text }], (content) => content);
  assert.deepEqual(faults, []);
  return Array.from(drafts.values(), ({ resource }) => resource);
}

describe('a document of a tenant', () => {
  it('is refused with the reason if it uses !file', async () => {
    const text = 'kind: account\nname: north\npassword: !file secret\n';
    const { faults } = await readSources([{ file: 'f', text, tenant: 'acme' }], () => '');
    assert.match(faults[0]?.message ?? '', /a tenant cannot use !file/);
  });
});

describe('the comments around a document', () => {
  const cases: readonly (readonly [string, ...string[]])[] = [
    [`\n# top\n\n${a}\n# end`, `# top\n\n${a}\n# end\n`],
    [`${a}# one\n\n---\n# two\n${b}  # three\n`, `${a}# one\n`, `# two\n${b}  # three\n`],
    [`# file\n---\n${a}--- # two\n${b}`, `# file\n\n${a}`, `# two\n${b}`],
    [`${a}...\n# two\n---\n${b}`, a, `# two\n\n${b}`],
    [`%YAML 1.2\n---\n# top\n${a}`, `# top\n${a}`],
    [`${a}# one\n--- { kind: config, name: b } # two\n`, `${a}# one\n`, '    { kind: config, name: b } # two\n'],
    [`${a}more: |+\n  # text\n\n---\n${b}`, `${a}more: |+\n  # text\n\n`, b],
  ];
  for (const [text, ...sources] of cases) {
    it(`are stored once for ${JSON.stringify(text)}`, async () => {
      for (const given of [text, sources.map((one) => `---\n${one}`).join('')]) {
        assert.deepEqual(
          (await read(given)).map(({ source }) => source),
          sources,
        );
      }
    });
  }

  it('reach a tenant only if they are its own', async () => {
    const rule = 'kind: rule\ntenant: acme\n# inside\nname: r\nfrom: /a\nto: /b\n';
    const text = `# All customers\n${rule}\n# Globex has not paid\n`;
    assert.equal((await read(`${text}---\n${b}`))[0]?.sourceWithVariables, rule);
    const { drafts } = await readSources([{ file: 'f', text, tenant: 'acme' }], (content) => content);
    assert.equal([...drafts.values()][0]?.resource.sourceWithVariables, text);
  });

  it('do not affect the digest, so they restart nothing', async () => {
    assert.equal((await read(`# top\n${a}# end\n`))[0]?.digest, (await read(a))[0]?.digest);
  });

  it('are included in the source of a rule, which the console edits', () => {
    const text = '# top\nname: r\nfrom: /a\nto: /b\n\n# end\n';
    assert.equal(yamlToRules(text, new Simulator({ seed: 1 }))[0]?.text, text);
  });

  it('appear in the diff, and do not shift error positions', async () => {
    const plant = await Plant.of({ a: {} });
    await plant.commit(a);
    const text = `# top\n${a}# end\n`;
    const [change] = await plant.settle(plant.node('a').resources.diff([{ file: 'f', text }]));
    assert.deepEqual([change?.before, change?.after], [a, text]);
    await assert.rejects(plant.commit(`# top\n---\n# two\n${a}max: 1`), { message: /:7:1: max/ });
    await assert.rejects(plant.commit('# top\nkind: rule'), { message: /:2:1: name/ });
  }).timeout(60_000);
});
