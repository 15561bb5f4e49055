/**
 * Gives each block of YAML in the manual to the checker of `scalebus check`. Nothing connects. A word behind the fence changes that:
 *
 * - `yaml registry` is a file for `--registry-config`, and goes to its reader.
 * - `yaml part` is not a whole file, and `yaml foreign` belongs to another program. Both only have to be YAML.
 */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, extname, join, relative } from 'node:path';
import { parseAllDocuments } from 'yaml';
import { checkFile } from '../../src/cli/check-files.ts';
import { loadExtensions } from '../../src/cli/load-extensions.ts';
import { errorText } from '../../src/base/errors.ts';
import { readRegistryConfig } from '../../src/state/registry/registry-config.ts';
import { type Block, findAllBlocks, findDocuments } from './snippets.ts';

/** What a file contains that an example names and its page does not show. */
const standIns: Readonly<Record<string, string>> = {
  '.yaml': 'name: stand-in\nfrom: /in\nto: /out\n',
  '.json':
    '{ "@context": "dtmi:dtdl:context;2", "@id": "dtmi:example:Device;1", "@type": "Interface", "contents": [] }',
};
const otherStandIn = 'a-stand-in-of-more-than-16-characters';

describe('the YAML in the manual', function examples() {
  this.timeout(60_000);
  const pages = findDocuments().filter((path) => /^(?:README|docs\/(?!decisions|internals))/.test(path));
  const found = pages.flatMap((page) => {
    const blocks = findAllBlocks(page);
    return blocks.filter(({ info }) => /^ya?ml\b/.test(info)).map((block) => ({ block, blocks }));
  });

  it('is found', () => assert.ok(found.length > 50));

  for (const { block, blocks } of found) {
    it(`is accepted at ${block.place}`, async () => assert.deepEqual(await findFaults(block, blocks), []));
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
      assert.notDeepEqual(await findFaults({ place: '', name: undefined, info, text }, []), [], text);
    }
  });
});

async function findFaults({ info, text }: Block, ofPage: readonly Block[]): Promise<readonly string[]> {
  if (info === 'yaml part' || info === 'yaml foreign') {
    return parseAllDocuments(text, { logLevel: 'silent' }).flatMap(({ errors }) => errors.map(errorText));
  }
  if (info !== 'yaml' && info !== 'yaml registry') return [`${info}: the marks are part, foreign and registry`];
  const folder = mkdtempSync(join(tmpdir(), 'scalebus-docs-'));
  try {
    // An example may name a file in the folder above its own.
    const file = join(folder, 'own', 'example.yaml');
    mkdirSync(dirname(file));
    writeFileSync(file, `${text}\n`);
    if (info === 'yaml') return await checkWithFiles(file, ofPage);
    return await readRegistryConfig(file, {}).then(
      () => [],
      (error: unknown) => [errorText(error)],
    );
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/** Writes each file that the checker misses beside the example: the block of the page with that name, or else a stand-in. */
async function checkWithFiles(file: string, ofPage: readonly Block[]): Promise<readonly string[]> {
  const { faults } = await checkFile(file, undefined, await loadExtensions([]));
  const folder = join(dirname(file), '../');
  const [, absent, unread] = /there is no file (\S+)|ENOENT.*'(.+)'/.exec(faults.join('\n')) ?? [];
  const missing = absent ?? unread;
  if (missing === undefined || !missing.startsWith(folder) || existsSync(missing)) return faults;
  const shown = ofPage.find(({ name }) => name === relative(dirname(file), missing));
  mkdirSync(dirname(missing), { recursive: true });
  writeFileSync(missing, shown?.text ?? standIns[extname(missing)] ?? otherStandIn);
  return checkWithFiles(file, ofPage);
}
