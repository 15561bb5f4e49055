import { readFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { type Document, isAlias, isMap, isScalar, isSeq, LineCounter, type Node, parseDocument, visit } from 'yaml';
import { ClusterError } from '../core/errors.js';
import { decodeTextFile } from '../config/text-file.js';
import type { TextPlace } from '../expression/api.js';
import { findYamlHabit, repairYaml } from '../config/yaml-text.js';

/** The keys of a config file, with what each of them may hold. */
const configKeys = {
  name: 'text',
  listen: 'text',
  advertise: 'text',
  seeds: 'texts',
  key: 'text',
  label: 'text',
  data: 'text',
  processes: 'text',
  acceptedKey: 'text',
  tlsCert: 'text',
  tlsKey: 'text',
  tlsCa: 'text',
  tags: 'pairs',
  accounts: 'tree',
  roles: 'tree',
  registry: 'tree',
  registryConfig: 'text',
  hub: 'texts',
  hubAccount: 'text',
  hubKey: 'text',
  insecure: 'switch',
  trace: 'switch',
  mqtt: 'text',
  mqttPasswords: 'text',
  mqttAcl: 'text',
  mqttBroker: 'tree',
  http: 'text',
  httpUsers: 'pairs',
  httpAccounts: 'switch',
  httpOrigins: 'texts',
  httpCert: 'text',
  httpKey: 'text',
  devices: 'texts',
  products: 'texts',
  rules: 'texts',
  load: 'texts',
} as const;

/** The keys of a config file. */
export const configKeyNames: readonly string[] = Object.keys(configKeys);

type KeysOf<Kind> = {
  [Key in keyof typeof configKeys]: (typeof configKeys)[Key] extends Kind ? Key : never;
}[keyof typeof configKeys];

/** A key that holds one text. */
export type TextKey = KeysOf<'text'>;

/** Texts in lists and under names. */
export type TextTree = string | readonly TextTree[] | { readonly [name: string]: TextTree };

/** A config file of `scalebus node`, read key by key. Each method throws `invalid-options` if the key holds something else. */
export class ConfigFile {
  readonly #path: string;
  readonly #document: Document;
  readonly #nodes: ReadonlyMap<string, Node | null>;

  /** Reads a YAML file. Throws `invalid-options` if it cannot be read or has an unknown key. */
  constructor(path: string) {
    this.#path = path;
    this.#document = parseFile(path);
    this.#nodes = this.#readKeys();
  }

  /** How errors name a key of this file. */
  nameOf(key: TextKey): string {
    return `config file ${this.#path}: ${key}`;
  }

  /** A text exactly as it was typed, also when YAML reads a number: a password such as `0123` keeps its zero. */
  findText(key: TextKey): string | undefined {
    const node = this.#find(key);
    return node === undefined ? undefined : (this.#textOf(node) ?? this.#refuse(key, 'a text'));
  }

  findTexts(key: KeysOf<'texts'>): readonly string[] | undefined {
    const node = this.#find(key);
    if (node === undefined) return undefined;
    const texts = isSeq<Node>(node) ? node.items.map((item) => this.#textOf(item)) : [undefined];
    if (texts.every((text) => text !== undefined)) return texts;
    return this.#refuse(key, 'a list of texts, such as [one, two]');
  }

  /** Paths of other files. Relative ones begin at the folder of the config file. */
  findFiles(key: KeysOf<'texts'>): readonly string[] | undefined {
    return this.findTexts(key)?.map((file) => this.toPath(file));
  }

  /** Path of a folder or file. A relative one begins at the folder of the config file. */
  findFile(key: TextKey): string | undefined {
    const file = this.findText(key);
    return file === undefined ? undefined : this.toPath(file);
  }

  /** A path that begins at the folder of the config file. */
  toPath(file: string): string {
    return resolve(dirname(this.#path), file);
  }

  /** Names with a text for each. */
  findPairs(key: KeysOf<'pairs'>): Readonly<Record<string, string>> | undefined {
    const node = this.#find(key);
    if (node === undefined) return undefined;
    const pairs = isMap<Node, Node | null>(node) ? node.items : [];
    const texts = pairs.map((pair) => [this.#textOf(pair.key), this.#textOf(pair.value)] as const);
    if (isMap(node) && texts.every((text): text is readonly [string, string] => !text.includes(undefined))) {
      return Object.fromEntries(texts);
    }
    return this.#refuse(key, 'names and texts, such as { zone: a }');
  }

  /** Texts in lists and under names, at any depth. */
  findTree(key: KeysOf<'tree'>): TextTree | undefined {
    const node = this.#find(key);
    return node === undefined ? undefined : (this.#treeOf(node) ?? this.#refuse(key, 'names with texts or lists'));
  }

  findSwitch(key: KeysOf<'switch'>): boolean | undefined {
    const node = this.#find(key);
    if (node === undefined) return undefined;
    return isScalar(node) && typeof node.value === 'boolean' ? node.value : this.#refuse(key, 'true or false');
  }

  #readKeys(): ReadonlyMap<string, Node | null> {
    const { contents } = this.#document;
    if (contents === null) return new Map();
    if (!isMap<Node, Node | null>(contents)) {
      throw new ClusterError(
        'invalid-options',
        `config file ${this.#path}: expected keys and values such as "name: gateway"`,
      );
    }
    const nodes = new Map(contents.items.map(({ key, value }) => [this.#textOf(key) ?? '', value]));
    for (const name of nodes.keys()) {
      if (configKeyNames.includes(name)) continue;
      // Without a space after the colon, YAML reads the value as a part of the name.
      const todo = name.includes(':')
        ? 'a colon needs a space after it'
        : `there is no key ${name}; the keys are ${configKeyNames.join(', ')}`;
      throw new ClusterError('invalid-options', `config file ${this.#path}: ${todo}`);
    }
    return nodes;
  }

  #find(key: keyof typeof configKeys): Node | undefined {
    const node = this.#nodes.get(key);
    if (node === null || (isScalar(node) && node.value === null)) this.#refuse(key, 'a value after the colon');
    return isAlias(node) ? node.resolve(this.#document) : (node ?? undefined);
  }

  #treeOf(given: Node | null): TextTree | undefined {
    const node = isAlias(given) ? given.resolve(this.#document) : given;
    if (isSeq<Node>(node)) {
      const items = node.items.map((item) => this.#treeOf(item));
      return items.every((item) => item !== undefined) ? items : undefined;
    }
    if (!isMap<Node, Node | null>(node)) return this.#textOf(node ?? null);
    const pairs = node.items.map(({ key, value }) => [this.#textOf(key) ?? '', this.#treeOf(value)] as const);
    return pairs.every((pair): pair is readonly [string, TextTree] => pair[1] !== undefined)
      ? Object.fromEntries(pairs)
      : undefined;
  }

  #textOf(given: Node | null): string | undefined {
    const node = isAlias(given) ? given.resolve(this.#document) : given;
    if (!isScalar(node)) return undefined;
    return typeof node.value === 'string' ? node.value : node.source;
  }

  /** Never shows the value, which may be a secret in the wrong place. */
  #refuse(key: string, expected: string): never {
    throw new ClusterError('invalid-options', `config file ${this.#path}: ${key} needs ${expected}`);
  }
}

function parseFile(path: string): Document {
  const lines = new LineCounter();
  const text = repairYaml(readText(path));
  // The pretty errors of the parser quote the line, which may hold a key.
  const document = parseDocument(text, { prettyErrors: false, lineCounter: lines });
  const fault = findSyntaxFault(document) ?? findLostValue(document);
  if (fault === undefined) return document;
  const habit = findYamlHabit(text);
  if (habit !== undefined) {
    const { place, expected, found } = habit;
    throw unreadable(path, place, `expected ${expected}; found ${found}`);
  }
  const { line, col } = lines.linePos(fault.offset);
  throw unreadable(path, { line, column: col }, fault.message);
}

interface Fault {
  readonly offset: number;
  readonly message: string;
}

const quotesHint = 'put a text in single quotes if it begins with a sign such as *, &, !, | or >';

function findSyntaxFault({ errors: [error] }: Document): Fault | undefined {
  if (error === undefined) return undefined;
  // These messages of the parser quote the value.
  const showsValue = ['UNEXPECTED_TOKEN', 'TAG_RESOLVE_FAILED', 'BAD_DQ_ESCAPE'].includes(error.code);
  const message = showsValue ? `this is not valid YAML; check the indentation, and ${quotesHint}` : error.message;
  return { offset: error.pos[0], message };
}

/** YAML reads `*secret`, `&secret` and `!secret` as marks without a value. A node must not start without its key because of that. */
function findLostValue(document: Document): Fault | undefined {
  const lost: Node[] = [];
  visit(document, {
    Alias(_key, node, parents) {
      const target = node.resolve(document);
      if (target === undefined || parents.includes(target)) lost.push(node);
    },
    Scalar(_key, node) {
      if (node.type === 'PLAIN' && node.source === '' && (node.tag ?? node.anchor) !== undefined) lost.push(node);
    },
  });
  const offset = lost[0]?.range?.[0];
  return offset === undefined ? undefined : { offset, message: `YAML finds no value here; ${quotesHint}` };
}

function readText(path: string): string {
  let bytes: Uint8Array;
  try {
    bytes = readFileSync(path);
  } catch (cause) {
    const why = cause instanceof Error ? cause.message : String(cause);
    throw new ClusterError('invalid-options', `config file ${path} cannot be read: ${why}`, { cause });
  }
  const read = decodeTextFile(bytes);
  if (read.kind === 'text') return read.text;
  throw unreadable(path, read, `expected ${read.expected}; found ${read.found}`);
}

function unreadable(path: string, { line, column }: TextPlace, why: string): ClusterError {
  return new ClusterError('invalid-options', `config file ${path}:${line}:${column}: ${why}`);
}
