/** `npx tsx test/compatibility/make-records.ts`: writes the files in `records` from the recorded release in the history. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { recordedRelease, unpackRelease } from './history.js';
import { loadSources, type Product } from './product.js';
import { listCommands } from './read-commands.js';
import { listRoutes, listServices } from './read-node.js';
import { PublicTypes } from './read-types.js';
import { listYamlResults, type Reader, readYamlFiles, type YamlFile } from './read-yaml.js';
import { type Facts, recordHeading, recordPath, writeFacts } from './record-file.js';

const folder = mkdtempSync(join(tmpdir(), 'scalebus-release-'));
try {
  unpackRelease(recordedRelease, folder);
  const product = await loadSources(folder);
  writeFacts('commands.txt', await listCommands(product));
  writeFacts('routes.txt', await listRoutes(product));
  writeFacts('services.txt', await listServices(product));
  writeFacts('types.txt', new PublicTypes(folder).list());
  const files = [...findDocumentFiles(), ...(await findIncludedProfiles(product))];
  const parts = files.map(({ reader, name, text }) => `=== ${reader} ${name}\n${text}`);
  writeFileSync(recordPath('yaml-of-documents.txt'), `${recordHeading}\n${parts.join('')}`);
  writeFacts('yaml-results.txt', keepPromises(await listYamlResults(product, readYamlFiles())));
} finally {
  rmSync(folder, { recursive: true });
}

function findDocumentFiles(): readonly YamlFile[] {
  const paths = ['docs', 'examples'].flatMap((top) =>
    readdirSync(join(folder, top), { recursive: true, encoding: 'utf8' }).map((path) => `${top}/${path}`),
  );
  return paths.toSorted().flatMap((path) => {
    if (!/\.(?:md|yaml)$/.test(path)) return [];
    const whole = readFileSync(join(folder, path), 'utf8');
    const blocks = path.endsWith('.md') ? (whole.match(/(?<=^```yaml.*\n)[^]*?(?=^```)/gm) ?? []) : [whole];
    return blocks.flatMap((text, index) =>
      findReaders(text).map((reader) => ({
        reader,
        name: `${path}#${index + 1}`,
        text: reader === 'config' ? toLoopback(text) : text,
      })),
    );
  });
}

function findReaders(text: string): readonly Reader[] {
  // These are files of Kubernetes and Docker Compose.
  if (/^(?:apiVersion|services):/m.test(text)) return [];
  if (/^kind: product/m.test(text)) return ['resource', 'product'];
  if (/^kind:/m.test(text)) return ['resource'];
  if (/^(?:from|at):/m.test(text)) return ['rule'];
  if (/^product:/m.test(text)) return ['profile'];
  return [/^registry:\n +type:/m.test(text) ? 'registry' : 'config'];
}

/** No test starts these nodes. If a mistake ever does, they must stay on this machine. */
function toLoopback(text: string): string {
  return text
    .replaceAll('10.0.0.', '127.0.0.')
    .replaceAll('0.0.0.0', '127.0.0.1')
    .replaceAll(/\w+\.example/g, 'localhost')
    .replaceAll(/unix:[\w/]*\//g, 'unix:');
}

/** The reference tells users to save these and change them. */
async function findIncludedProfiles(product: Product): Promise<readonly YamlFile[]> {
  const files: YamlFile[] = [];
  for (const name of ['tasmota', 'zigbee2mqtt', 'shelly', 'things-stack']) {
    files.push({ reader: 'profile', name, text: (await product.run('protocol', 'show', name)).out });
  }
  return files;
}

/** The words of a message and its further places may change. A damaged file that was accepted may be refused later. */
function keepPromises(results: Facts): Facts {
  const kept: Facts = new Map();
  for (const [subject, words] of results) {
    const [isDamaged, isAccepted] = [subject.includes(' with '), words[0] === 'accepted'];
    if (!isDamaged && !isAccepted) throw new Error(`${recordedRelease} refuses ${subject}: ${words.join(', ')}`);
    if (isDamaged && isAccepted) continue;
    const place = words.find((word) => word.startsWith('at '));
    kept.set(
      subject,
      words.filter((word) => word === place || !/^(?:at|says) /.test(word)),
    );
  }
  return kept;
}
