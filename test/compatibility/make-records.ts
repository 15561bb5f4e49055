/** `npx tsx test/compatibility/make-records.ts`: writes the missing files in `records`, each from the commit of its release. */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { recordedReleases, type Release, unpackRelease } from './history.ts';
import { loadSources, type Product } from './product.ts';
import { listCommands } from './read-commands.ts';
import { listRoutes, listServices } from './read-node.ts';
import { PublicTypes } from './read-types.ts';
import { listYamlResults, type Reader, readYamlFiles, type YamlFile } from './read-yaml.ts';
import { type Facts, recordHeading, recordPath, writeFacts } from './record-file.ts';

/** The fence of a block says if it shows only a part of a file, or a file of another program. */
const wholeYamlBlocks = /(?<=^```yaml(?! part| foreign).*\n)[^]*?(?=^```)/gm;

for (const release of recordedReleases) {
  // This record is written last, so a run that has failed goes on.
  if (existsSync(recordPath(release, 'yaml-results.txt'))) continue;
  const folder = mkdtempSync(join(tmpdir(), 'scalebus-release-'));
  try {
    unpackRelease(release, folder);
    await record(release, folder);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

async function record(release: Release, folder: string): Promise<void> {
  const product = await loadSources(folder);
  mkdirSync(recordPath(release, ''), { recursive: true });
  const lists = {
    'commands.txt': () => listCommands(product),
    'routes.txt': () => listRoutes(product),
    'services.txt': () => listServices(product),
    'types.txt': async () => new PublicTypes(folder).list(),
  };
  for (const [name, list] of Object.entries(lists)) {
    if (!existsSync(recordPath(release, name))) writeFacts(release, name, await list());
  }
  // The record of an earlier release already checks the files that have not changed.
  const known = recordedReleases.slice(0, recordedReleases.indexOf(release)).flatMap((one) => readYamlFiles(one));
  const parts = [...findDocumentFiles(folder), ...(await findIncludedProfiles(product))]
    .filter(({ reader, text }) => !known.some((file) => file.reader === reader && file.text === text))
    .map(({ reader, name, text }) => `=== ${reader} ${name}\n${text}`);
  writeFileSync(recordPath(release, 'yaml-of-documents.txt'), `${recordHeading(release)}\n${parts.join('')}`);
  writeFacts(
    release,
    'yaml-results.txt',
    keepPromises(await listYamlResults(product, release, readYamlFiles(release))),
  );
}

function findDocumentFiles(folder: string): readonly YamlFile[] {
  const paths = ['docs', 'examples'].flatMap((top) =>
    readdirSync(join(folder, top), { recursive: true, encoding: 'utf8' }).map((path) => `${top}/${path}`),
  );
  return paths.toSorted().flatMap((path) => {
    if (!/\.(?:md|yaml)$/.test(path)) return [];
    const whole = readFileSync(join(folder, path), 'utf8');
    const blocks = path.endsWith('.md') ? (whole.match(wholeYamlBlocks) ?? []) : [whole];
    return blocks.flatMap((text, index) =>
      findReaders(text).map((reader) => ({
        reader,
        name: `${path}#${index + 1}`,
        text: toOneFolder(reader === 'config' ? withData(toLoopback(text)) : text),
      })),
    );
  });
}

function findReaders(text: string): readonly Reader[] {
  // These are files of Kubernetes, Helm and Docker Compose.
  if (/^(?:apiVersion|services?):/m.test(text)) return [];
  // These are only a part of a profile, and a listener behind a proxy without the logins that it needs.
  if (text.startsWith('topics:') || /^mqttBroker:\n +listen:\n.*proxyProtocol.*\n$/.test(text)) return [];
  if (/^kind: product/m.test(text) && !/^kind: (?!product)/m.test(text)) return ['resource', 'product'];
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

/** The documents leave out `data` where they only show `copies`. */
function withData(text: string): string {
  return /^copies:/m.test(text) && !/^data:/m.test(text) ? `${text}data: data/own\n` : text;
}

/** A file is tried in the folder that has the files which it names. */
function toOneFolder(text: string): string {
  return text.replaceAll(/\.\.\/(?=secrets|services|data)/g, '');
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
  const refused: string[] = [];
  for (const [subject, words] of results) {
    const [isDamaged, isAccepted] = [subject.includes(' with '), words[0] === 'accepted'];
    if (!isDamaged && !isAccepted) refused.push(`${subject}: ${words.join(', ')}`);
    if (isDamaged && isAccepted) continue;
    const place = words.find((word) => word.startsWith('at '));
    kept.set(
      subject,
      words.filter((word) => word === place || !/^(?:at|says) /.test(word)),
    );
  }
  if (refused.length > 0) throw new Error(`the release refuses its own files:\n${refused.join('\n')}`);
  return kept;
}
