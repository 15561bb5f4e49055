/** Gives YAML files to the readers of a product, whole and damaged, and notes what comes of each. Nothing in them is started. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isMap, isScalar, isSeq, parseAllDocuments, type ParsedNode } from 'yaml';
import type { ClusterNode } from '../../src/index.ts';
import { earlyRelease, type Release } from './history.ts';
import { type Product, quiet } from './product.ts';
import { type Facts, recordPath } from './record-file.ts';

/** What a file is for. */
export type Reader = 'config' | 'registry' | 'resource' | 'rule' | 'product' | 'profile';

/** A file as a user has written it. */
export interface YamlFile {
  readonly reader: Reader;
  readonly name: string;
  readonly text: string;
}

/**
 * Reads the files of the documents of a release. Those of 23bcc59 include the files with the fields that no document shows.
 * Each begins with `=== READER NAME`.
 */
export function readYamlFiles(release: Release = earlyRelease): readonly YamlFile[] {
  const others = release === earlyRelease ? [join(import.meta.dirname, 'yaml-of-other-fields.txt')] : [];
  return [recordPath(release, 'yaml-of-documents.txt'), ...others].flatMap((path) =>
    readFileSync(path, 'utf8')
      .split(/^=== /m)
      .slice(1)
      .map((part) => {
        const [reader, name = ''] = part.slice(0, part.indexOf('\n')).split(' ');
        return { reader: reader as Reader, name, text: part.slice(part.indexOf('\n') + 1) };
      }),
  );
}

const longSecret = 'a-secret-with-32-characters-or-more';
const readTlsFixture = (name: string): string =>
  readFileSync(join(import.meta.dirname, '../fixtures/tls', name), 'utf8');

/** The files that the YAML files name. */
const companions: Readonly<Record<string, string>> = {
  'hall1.key': 'the secret of hall 1',
  'meter.js': 'export const protocol = { decode: () => undefined };',
  'meter.mjs': 'export const protocol = { frame: { size: 4 }, decode: () => undefined };',
  'TemperatureController.json':
    '{"@context":"dtmi:dtdl:context;2","@id":"dtmi:a:Controller;1","@type":"Interface","contents":[]}',
  'Thermostat.json': '{"@context":"dtmi:dtdl:context;2","@id":"dtmi:a:Thermostat;1","@type":"Interface","contents":[]}',
  'rules/climate.yaml': '{ name: climate, from: /in, to: /out }',
  'profile.yaml': "{ product: meter, topics: [{ topic: 'meters/{device}', report: { volts: value } }] }",
  'anna.txt': 'the password of anna',
  'server.pem': readTlsFixture('node-a.pem'),
  'server.key': readTlsFixture('node-a-key.pem'),
  'devices-ca.pem': readTlsFixture('device-ca.pem'),
  'services/boilers.mjs': 'export function start() {}',
  ...Object.fromEntries(
    ['cluster-key', 'data-key', 'db-password', 'admin-password', 'operator-password', 'north-password'].map((name) => [
      `secrets/${name}`,
      longSecret,
    ]),
  ),
  acl: 'topic read #\n',
  passwords: '',
  'mqtt-passwords': '',
  // It is read after the file under test. Its mistake ends the work before anything runs.
  'last.yaml': 'notAField: 1\n',
};

/** Describes the result of each file of a release. Those of 23bcc59, which have every field of that time, are also tried in damaged forms. */
export async function listYamlResults(product: Product, release: Release, files: readonly YamlFile[]): Promise<Facts> {
  const folder = mkdtempSync(join(tmpdir(), 'scalebus-yaml-'));
  for (const name of ['rules', 'secrets', 'services']) mkdirSync(join(folder, name));
  for (const [name, text] of Object.entries(companions)) writeFileSync(join(folder, name), text);
  const secrets = files.flatMap(({ text }) => text.match(/(?<=env: )[A-Z_\d]+/g) ?? []);
  const variables = files.flatMap(({ text }) => text.match(/(?<=\$\{)[A-Z_\d]+(?=\})/g) ?? []);
  for (const name of variables) process.env[name] = longSecret;
  for (const name of secrets) process.env[name] = 'a secret of the node';
  const node = product.createNode({
    port: 0,
    seeds: [],
    logger: quiet,
    data: join(folder, 'data'),
    registry: true,
    tags: { role: 'gateway' },
    resources: { codeKey: 'the key that signs code' },
  });
  const facts: Facts = new Map();
  try {
    await node.start();
    for (const { reader, name, text } of files) {
      facts.set(`${reader} ${name}`, await judge({ product, node, folder }, reader, text));
      for (const variant of release === earlyRelease ? damage(text) : []) {
        const words = await judge({ product, node, folder }, reader, variant.text, variant.field);
        facts.set(`${reader} ${name} with ${variant.what}`, words);
      }
    }
    return facts;
  } finally {
    await node.stop();
    for (const name of [...secrets, ...variables]) Reflect.deleteProperty(process.env, name);
    rmSync(folder, { recursive: true });
  }
}

interface Bench {
  readonly product: Product;
  readonly node: ClusterNode;
  readonly folder: string;
}

async function judge(bench: Bench, reader: Reader, text: string, field?: string): Promise<readonly string[]> {
  const file = join(bench.folder, 'tried.yaml');
  writeFileSync(file, text);
  try {
    return ['accepted', ...(await readers[reader](bench, file, text))];
  } catch (error) {
    const { code, message } = error as { readonly code?: string; readonly message: string };
    if (message.includes('last.yaml') && !message.includes('tried.yaml')) return ['accepted'];
    // An example or the last file may have the name of the field by chance.
    const own = message.replaceAll(/example: .*|.*last\.yaml.*/g, '');
    const places = message.match(/(?<=tried\.yaml:)\d+(?::\d+)?/g) ?? [];
    return [
      `refused with ${code}`,
      ...new Set(places.map((place) => `at ${place}`)),
      ...(field !== undefined && new RegExp(`\\b${field.replaceAll(/\W/g, '.')}\\b`).test(own)
        ? [`names ${field}`]
        : []),
      `says ${message.replaceAll(bench.folder, '.').replaceAll(/\s+/g, ' ').slice(0, 200)}`,
    ];
  }
}

/** Each reader throws for a file that it refuses. It returns what it has read, where an entry shows that. */
const readers: Readonly<Record<Reader, (bench: Bench, file: string, text: string) => Promise<readonly string[]>>> = {
  async config({ product, folder }, file, text) {
    // A flag replaces the key of the file, which would then go unchecked.
    const last = [/^rules:/m.test(text) ? '--product' : '--rule', join(folder, 'last.yaml')];
    const { errors } = await product.run('node', '--config', file, ...last, '--json');
    const { error, message } = JSON.parse(errors.trimEnd().split('\n').at(-1) ?? '') as Record<string, string>;
    throw Object.assign(new Error(message), { code: error });
  },
  registry: async ({ product }, file) => listValues('', await product.readRegistryConfig(file, {})),
  resource: async ({ node }, file) => (await node.resources.diff([file])).map(({ id }) => id),
  rule: async ({ product, node, folder }, file) =>
    (await product.startRules(node, [file, join(folder, 'last.yaml')])).names,
  async product({ product }, file) {
    const unstarted = product.createNode({ port: 0, seeds: [], logger: quiet });
    return listValues('', await product.loadProducts(unstarted, [file]));
  },
  async profile({ product }, file) {
    await product.loadDeviceProtocol(file);
    return [];
  },
};

function listValues(path: string, value: unknown): readonly string[] {
  if (value === undefined) return [];
  if (typeof value !== 'object' || value === null) return [`${path}=${JSON.stringify(value)}`];
  return Object.entries(value).flatMap(([name, inner]) => listValues(`${path}.${name}`, inner));
}

interface Variant {
  readonly what: string;
  readonly field: string;
  readonly text: string;
  /** The offsets in `text` of the name of the damaged field, and of its end. */
  readonly span: readonly [number, number];
}

/** Adds an unknown field to each map, and gives each field a value of a type that no field has. A number also becomes a word. */
export function damage(text: string): readonly Variant[] {
  const variants: Variant[] = [];
  const replace = (what: string, field: string, [name = 0, from = 0, to]: readonly number[], by: string): void => {
    const end = text.slice(from, to).endsWith('\n') ? '\n' : '';
    variants.push({
      what,
      field,
      text: text.slice(0, from) + by + end + text.slice(to),
      span: [name, from + by.length],
    });
  };
  const walk = (node: unknown, path: string): void => {
    if (isSeq(node)) for (const [index, item] of node.items.entries()) walk(item, `${path}.${index}`);
    if (!isMap<ParsedNode, ParsedNode | null>(node)) return;
    const at = node.items.at(-1)?.key.range[0];
    if (at === undefined) return;
    const separator = node.flow === true ? ', ' : `\n${' '.repeat(at - text.lastIndexOf('\n', at) - 1)}`;
    replace(`${path}.strange added`, 'strange', [at, at, at], `strange: 1${separator}`);
    for (const { key, value } of node.items) {
      if (value === null) continue;
      const field = text.slice(key.range[0], key.range[1]);
      replace(`${path}.${field} as lists`, field, [key.range[0], ...value.range], '[[1]]');
      if (isScalar(value) && typeof value.value === 'number') {
        replace(`${path}.${field} as word`, field, [key.range[0], ...value.range], 'soon');
      }
      walk(value, `${path}.${field}`);
    }
  };
  for (const [index, { contents }] of parseAllDocuments(text).entries()) walk(contents, String(index));
  return variants;
}
