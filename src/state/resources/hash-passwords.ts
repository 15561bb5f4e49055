import { isAlias, isMap, isNode, isScalar, type Pair } from 'yaml';
import { passwordLengthMin } from '../../cluster/access/options.js';
import { isPasswordHash, type Passwords } from '../../cluster/access/passwords.js';
import { isPlainSecret } from '../../config/secret-text.js';
import { simplify } from '../../config/similar-names.js';
import { parseYaml, type YamlDocument } from '../../config/yaml.js';
import { must } from '../../core/assert.js';
import { textToBytes } from '../../core/text.js';
import type { ResourceSource } from './api.js';
import { type Range, rangeOf, replaceRanges } from './api/hide-secrets.js';
import { contentOf } from './api/open-document.js';
import { textLengthMax } from './read-sources.js';
import { documentsOf, type Reading } from './source-documents.js';
import { type ResourceSet, sourceOf } from './stored-resource.js';
import { idOf } from './restore-hidden.js';

/** A new password of an account. */
export interface PasswordChange {
  readonly account: string;
  readonly password: string;
  /** Who changes it, for the history. */
  readonly by: string;
}

/** Puts a hash in place of the password of each account. An unchanged password keeps its hash, so that applying a file again changes nothing. */
export async function hashPasswords(
  source: ResourceSource,
  known: ResourceSet,
  passwords: Passwords,
  reading: Reading,
): Promise<ResourceSource> {
  if (source.text.length > textLengthMax || !source.text.includes('account')) return source;
  const parts: (readonly [Range, string])[] = [];
  let parsed = '';
  for await (const document of documentsOf(source, reading)) {
    const { tree } = document;
    const pair =
      tree.errors.length === 0 && tree.get('kind') === 'account' ? findPair(document, 'password') : undefined;
    const password = pair && readPassword(document, pair, source);
    // The check of the kind reports a short one.
    if (pair === undefined || password === undefined || password.length < passwordLengthMin) continue;
    const old = findHash(known, idOf(document, source.tenant));
    parsed = document.text;
    parts.push(toPart(document, pair, await toHash(password, old, passwords, source.tenant)));
  }
  return parts.length === 0 ? source : { ...source, text: replaceRanges(parsed, parts) };
}

/** The YAML of a stored account with another hash. Without a password, its key was the password, and must stop working. */
export function withPasswordHash(source: string, hash: string): string {
  const [first] = parseYaml(source);
  const document = must(first, 'a document');
  const pair = must(findPair(document, 'password') ?? findPair(document, 'key'), 'a key or a password');
  return replaceRanges(document.text, [toPart(document, pair, hash)]);
}

/** The password that the text of a field gives; `undefined` if it names a variable. */
export function findLiteral(text: string): string | undefined {
  return text.split('$${').every(isPlainSecret) ? text.replaceAll('$${', () => '${') : undefined;
}

async function toHash(
  password: string,
  old: string | undefined,
  passwords: Passwords,
  tenant?: string,
): Promise<string> {
  if (isPasswordHash(password)) return password;
  if (old !== undefined && (await passwords.check(old, textToBytes(password), tenant))) return old;
  return passwords.hash(password, tenant);
}

function findPair({ tree: { contents } }: YamlDocument, name: string): Pair | undefined {
  return isMap(contents) ? contents.items.find(({ key }) => simplify(String(key)) === name) : undefined;
}

function readPassword({ tree }: YamlDocument, pair: Pair, { files = {} }: ResourceSource): string | undefined {
  const value = isAlias(pair.value) ? pair.value.resolve(tree) : pair.value;
  if (!isScalar(value) || value.source === undefined || value.tag === '!hidden') return undefined;
  if (value.tag !== '!file') return findLiteral(value.source);
  const content = contentOf(Object.hasOwn(files, value.source) ? files[value.source] : undefined);
  return typeof content === 'string' ? content.trim() : undefined;
}

function findHash(known: ResourceSet, id: string): string | undefined {
  const resource = known.get(id);
  const [document] = resource === undefined ? [] : parseYaml(sourceOf(resource));
  const value = document && findPair(document, 'password')?.value;
  return isScalar(value) && isPasswordHash(value.source ?? '') ? value.source : undefined;
}

/** The whole pair is replaced, so that a tag or an anchor of the value goes with it. */
function toPart({ text }: YamlDocument, { key, value }: Pair, hash: string): readonly [Range, string] {
  const [start] = rangeOf(isNode(key) ? key : {}, text);
  const [, end] = rangeOf(isNode(value) ? value : {}, text);
  return [[start, end], `password: '${hash}'`];
}
