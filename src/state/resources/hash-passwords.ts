/**
 * Keeps plain-text passwords out of the stored `account` resources, by replacing them with hashes in the YAML before a
 * commit.
 *
 * The *owner* of an account, the person who logs in with it, can also set a new password. This *chosen* password must
 * survive when the operator applies the original file again. So the resource records which password it has replaced,
 * and the chosen one stays as long as the file still has that old password.
 */
import { isAlias, isMap, isNode, isScalar, type Pair, type Scalar } from 'yaml';
import { passwordLengthMin } from '../../cluster/access/options.ts';
import { isPasswordHash, type Passwords } from '../../cluster/access/passwords.ts';
import { isPlainSecret } from '../../config/secret-text.ts';
import { simplify } from '../../config/similar-names.ts';
import { parseYaml, type YamlDocument } from '../../config/yaml.ts';
import { must } from '../../base/assert.ts';
import { ClusterError } from '../../base/errors.ts';
import { textToBytes } from '../../base/text.ts';
import type { ResourceSource } from './api.ts';
import { type Range, rangeOf, replaceRanges } from './api/hide-secrets.ts';
import { contentOf } from './api/open-document.ts';
import { textLengthMax } from './read-sources.ts';
import { documentsOf, type ReadContext } from './source-documents.ts';
import { type ChosenPassword, type ResourceSet, sourceOf, type StoredResource, tenantOf } from './stored-resource.ts';
import { idOf } from './restore-hidden.ts';

/** A new password of an account. */
export interface PasswordChange {
  readonly account: string;
  readonly password: string;
  /** The user who makes the change, as shown in the history. */
  readonly by: string;
}

/**
 * Replaces the password of each account with its hash. Applying the same file again changes nothing: an unchanged
 * password keeps its hash, and a password that the account's owner has replaced stays replaced.
 */
export async function hashPasswords(
  source: ResourceSource,
  storedResources: ResourceSet,
  passwords: Passwords,
  readContext: ReadContext,
): Promise<ResourceSource> {
  if (source.text.length > textLengthMax || !source.text.includes('account')) return source;
  const replacements: (readonly [Range, string])[] = [];
  let parsedText = '';
  for await (const document of documentsOf(source, readContext)) {
    const { tree } = document;
    if (tree.errors.length > 0 || tree.get('kind') !== 'account') continue;
    const id = idOf(document, source.tenant);
    parsedText = document.text;
    const chosen = storedResources.get(id)?.chosenPassword;
    if (chosen !== undefined && (await isReplaced(readLogin(document, source), chosen, passwords, source.tenant))) {
      replacements.push(...toChosenReplacements(document, chosen.hash));
      continue;
    }
    const pair = findPair(document, 'password');
    const password = pair && readPassword(document, pair, source);
    // Leave a short password for the kind's check to report.
    if (pair === undefined || password === undefined || password.length < passwordLengthMin) continue;
    const old = findHash(storedResources, id);
    replacements.push(toReplacement(document, pair, await toHash(password, old, passwords, source.tenant)));
  }
  return replacements.length === 0 ? source : { ...source, text: replaceRanges(parsedText, replacements) };
}

/**
 * Returns the YAML of a stored account with the hash of a password that its owner has chosen, and a record of which
 * password that replaces.
 */
export async function choosePassword(
  stored: StoredResource,
  hash: string,
  passwords: Passwords,
): Promise<{ readonly text: string; readonly chosenPassword: ChosenPassword }> {
  const [first] = parseYaml(sourceOf(stored));
  const document = must(first, 'a document');
  const text = replaceRanges(document.text, toChosenReplacements(document, hash));
  const replacedPassword = stored.chosenPassword?.replaces ?? readLogin(document, stored) ?? '';
  return {
    text,
    chosenPassword: { hash, replaces: await toHash(replacedPassword, undefined, passwords, tenantOf(stored.id)) },
  };
}

/**
 * Returns the documents that retain an owner's chosen password, with `chosenPassword` carried over. `seen` is the set
 * that `hashPasswords` used. Throws `conflict` if an owner has chosen a password since then.
 */
export function keepChosenPasswords(
  drafts: readonly StoredResource[],
  seen: ResourceSet,
  current: ResourceSet,
): readonly StoredResource[] {
  return drafts.flatMap((resource) => {
    const { id } = resource;
    const chosenPassword = current.get(id)?.chosenPassword;
    if (chosenPassword?.hash !== seen.get(id)?.chosenPassword?.hash) {
      throw new ClusterError('conflict', `${id} has just been changed: try again`);
    }
    const isRetained = chosenPassword !== undefined && sourceOf(resource).includes(chosenPassword.hash);
    return isRetained ? [{ ...resource, chosenPassword }] : [];
  });
}

/** Whether `password` is the password that the owner's chosen one has replaced. */
async function isReplaced(
  password: string | undefined,
  { replaces }: ChosenPassword,
  passwords: Passwords,
  tenant: string | undefined,
): Promise<boolean> {
  if (password === undefined || isPasswordHash(password)) return password === replaces;
  return passwords.check(replaces, textToBytes(password), tenant);
}

/**
 * Returns the edits that set a chosen password. If the account had only a key, that served as its password, so it is
 * replaced.
 */
function toChosenReplacements(document: YamlDocument, hash: string): (readonly [Range, string])[] {
  const mustChange = findPair(document, 'mustchangepassword');
  return [
    toReplacement(document, must(findLogin(document), 'a key or a password'), hash),
    ...(mustChange === undefined ? [] : [[rangeOfPair(document, mustChange), 'mustChangePassword: false'] as const]),
  ];
}

function findLogin(document: YamlDocument): Pair | undefined {
  return findPair(document, 'password') ?? findPair(document, 'key');
}

/**
 * Returns the password, or else the key. For a variable it returns the placeholder, because this node may not have the
 * value.
 */
function readLogin(document: YamlDocument, source: Pick<ResourceSource, 'files'>): string | undefined {
  const pair = findLogin(document);
  return pair && (readPassword(document, pair, source) ?? findScalar(document, pair)?.source);
}

/** Returns the literal password in a field's value, or `undefined` if the value refers to a variable. */
export function findLiteral(text: string): string | undefined {
  // `$${` is the escape for a literal `${`.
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

function findScalar({ tree }: YamlDocument, pair: Pair): Scalar | undefined {
  const value = isAlias(pair.value) ? pair.value.resolve(tree) : pair.value;
  return isScalar(value) && value.tag !== '!hidden' ? value : undefined;
}

function readPassword(
  document: YamlDocument,
  pair: Pair,
  { files = {} }: Pick<ResourceSource, 'files'>,
): string | undefined {
  const value = findScalar(document, pair);
  if (value?.source === undefined) return undefined;
  if (value.tag !== '!file') return findLiteral(value.source);
  const content = contentOf(Object.hasOwn(files, value.source) ? files[value.source] : undefined);
  return typeof content === 'string' ? content.trim() : undefined;
}

function findHash(storedResources: ResourceSet, id: string): string | undefined {
  const resource = storedResources.get(id);
  const [document] = resource === undefined ? [] : parseYaml(sourceOf(resource));
  const value = document && findPair(document, 'password')?.value;
  return isScalar(value) && isPasswordHash(value.source ?? '') ? value.source : undefined;
}

function toReplacement(document: YamlDocument, pair: Pair, hash: string): readonly [Range, string] {
  return [rangeOfPair(document, pair), `password: '${hash}'`];
}

/** Returns the range of a whole key-value pair, so that a replacement also removes any tag or anchor of the value. */
function rangeOfPair({ text }: YamlDocument, { key, value }: Pair): Range {
  const [start] = rangeOf(isNode(key) ? key : {}, text);
  const [, end] = rangeOf(isNode(value) ? value : {}, text);
  return [start, end];
}
