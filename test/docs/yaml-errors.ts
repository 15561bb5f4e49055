import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, extname, join, relative } from 'node:path';
import { parseAllDocuments } from 'yaml';
import { checkFile } from '../../src/cli/check-files.ts';
import { loadExtensions } from '../../src/cli/load-extensions.ts';
import { errorText } from '../../src/base/errors.ts';
import { readRegistryConfig } from '../../src/state/registry/registry-config.ts';
import type { Block } from './snippets.ts';

/** What a file contains that an example names and its page does not show. */
const standIns: Readonly<Record<string, string>> = {
  '.yaml': 'name: stand-in\nfrom: /in\nto: /out\n',
  '.json':
    '{ "@context": "dtmi:dtdl:context;2", "@id": "dtmi:example:Device;1", "@type": "Interface", "contents": [] }',
};
const otherStandIn = 'a-stand-in-of-more-than-16-characters';

/** Gives a block of YAML to its reader, and returns the errors. The files that it names may be other blocks of its page. */
export async function findYamlErrors({ info, text }: Block, ofPage: readonly Block[]): Promise<readonly string[]> {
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
