/**
 * Gives each block of YAML in the manual to the checker of `scalebus check`. Nothing connects. A word behind the fence changes that:
 *
 * - `yaml registry` is a file for `--registry-config`, and goes to its reader.
 * - `yaml part` is not a whole file, and `yaml foreign` belongs to another program. Both only have to be YAML.
 */
import assert from 'node:assert/strict';
import { findAllBlocks, findDocuments } from './snippets.ts';
import { findYamlErrors } from './yaml-errors.ts';

describe('the YAML in the manual', function examples() {
  this.timeout(60_000);
  const pages = findDocuments().filter((path) => /^(?:README|docs\/(?!decisions|internals))/.test(path));
  const found = pages.flatMap((page) => {
    const blocks = findAllBlocks(page);
    return blocks.filter(({ info }) => /^ya?ml\b/.test(info)).map((block) => ({ block, blocks }));
  });

  it('is found', () => assert.ok(found.length > 50));

  for (const { block, blocks } of found) {
    it(`is accepted at ${block.place}`, async () => assert.deepEqual(await findYamlErrors(block, blocks), []));
  }

  it('would be rejected if it had a mistake', async () => {
    for (const [info, text] of [
      ['yaml', 'kind: stream\nname: a\ntopcis: [/a]'],
      ['yaml', 'name: a\nfrom: /a\nwhere: value >\nto: /b'],
      ['yaml', 'seeds: [a:7700]\ndrain: soon'],
      ['yaml', 'services: { app: { image: a } }'],
      ['yaml registry', 'registry: { type: redis }'],
      ['yaml part', 'a: [1'],
      ['yaml skip', 'name: a\nfrom: /a\nto: /b'],
    ] as const) {
      assert.notDeepEqual(await findYamlErrors({ place: '', name: undefined, info, text }, []), [], text);
    }
  });
});
