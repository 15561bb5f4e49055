/**
 * Decides whether a change of resources would store a secret, and so needs a data key. This is narrower than what `get`
 * hides: hiding too much costs nothing, but here it would refuse a document that has no secret.
 */
import { isMap, type Scalar } from 'yaml';
import type { Clock } from '../../base/clock.ts';
import { countSteps, finishWithPauses, type Sliced } from '../../base/time/slices.ts';
import { isPasswordHash } from '../../cluster/access/passwords.ts';
import type { Field, FieldPath } from '../../config/field.ts';
import { secrecyAt } from '../../config/secret-paths.ts';
import { simplify } from '../../config/similar-names.ts';
import { parseYaml, withYaml, type YamlDocument } from '../../config/yaml.ts';
import { isHarmlessAddress, scalarsOf } from './api/hide-secrets.ts';
import type { ResourceLog } from './resource-log.ts';
import { kindOf, sourceOf, type StoredResource } from './stored-resource.ts';

export interface SecretSearchDeps {
  readonly clock: Clock;
  readonly pause: () => Promise<void>;
  /** Returns the field declarations of a built-in kind. */
  readonly findFields: (kind: string) => Field | undefined;
}

/** Number of path steps to process between pauses, which takes a few milliseconds. */
const stepsPerSlice = 4000;

/** Fields and headers that are declared as secrets only so that they take variables and files. */
const publicName = /^(?:ca|cert|crl|servername|jwksurl|contenttype|accept|useragent)$/;
/** Names of secrets in a document that declares none. `key` alone is more often the name of a column. */
const secretName = /(?:password|passphrase|pwd|secret|token|authorization|credential|(?:api|private|secret)key)s?$/;
const variable = /(?<!\$)\$\{\w+\}/g;
/** Matches a URL with a password, or with a token in its query. */
const urlWithSecret =
  /^[\w:+-]{1,30}\/\/(?:[^/:]*:[^/@]+@|.*[?&](?:p|sig|[\w-]{0,30}(?:key|password|secret|token))=[^&{])/i;

/**
 * Returns the place of a secret in `changed` that no version of its resource in the log has, such as `the secret in
 * password of bridge/up`. So a cluster without a data key can still edit and roll back what it has stored.
 */
export async function findNewSecret(
  { clock, pause, findFields }: SecretSearchDeps,
  { commits }: ResourceLog,
  changed: readonly StoredResource[],
): Promise<string | undefined> {
  const read = async (resource: StoredResource): Promise<Map<string, FieldPath>> => {
    const kind = kindOf(resource.id);
    const fields = kind === 'config' ? undefined : findFields(kind);
    await pause();
    return withYaml(clock, sourceOf(resource), () => finishWithPauses(readSecrets(resource, fields), pause));
  };
  const versionsById = Map.groupBy(
    commits.flatMap(({ resources }) => resources),
    ({ id }) => id,
  );
  for (const resource of changed) {
    const secrets = await read(resource);
    for (const version of versionsById.get(resource.id)?.toReversed() ?? []) {
      if (secrets.size === 0) break;
      for (const stored of (await read(version)).keys()) secrets.delete(stored);
    }
    const [path] = secrets.values();
    if (path !== undefined) return `the secret in ${path.join('.')} of ${resource.id}`;
  }
  return undefined;
}

/** Returns the path of each secret that a resource contains, by its value. That of a file is its content. */
export function* readSecrets(resource: StoredResource, fields: Field | undefined): Sliced<Map<string, FieldPath>> {
  const secrets = new Map<string, FieldPath>();
  const [document] = parseYaml(sourceOf(resource));
  if (document === undefined) return secrets;
  const isSliceDone = countSteps(stepsPerSlice);
  for (const [path, scalar] of scalarsOf(document)) {
    if (isSliceDone(1 + path.length)) yield;
    if (!isSecret(scalar, path, isSecretField(document, path, fields))) continue;
    const { tag, source: text = '' } = scalar;
    secrets.set(tag === '!file' ? (resource.files[text]?.base64 ?? '') : text, path);
  }
  return secrets;
}

function isSecretField({ tree }: YamlDocument, path: FieldPath, fields: Field | undefined): boolean {
  const name = nameOf(path);
  if (fields === undefined) return secretName.test(name);
  if (secrecyAt(fields, path) !== 'secret' || publicName.test(name)) return false;
  if (name !== 'user' && name !== 'username') return true;
  // A user name without a password is often a token.
  const login = tree.getIn(path.slice(0, -1), true);
  return !(isMap(login) && login.has('password'));
}

function isSecret({ tag, value, source: text = '' }: Scalar, path: FieldPath, isInSecretField: boolean): boolean {
  if (tag === '!file') return isInSecretField;
  if (text === '' || value === null || typeof value === 'boolean') return false;
  const literal = text.replaceAll(variable, '');
  if (urlWithSecret.test(literal)) return true;
  // In any other value with a variable, the variable is the secret.
  return isInSecretField && literal === text && !isHarmless(text, path);
}

/** Whether the value of a secret field is only a hash, a path or an address. */
function isHarmless(text: string, path: FieldPath): boolean {
  const name = nameOf(path);
  if (name === 'password') return isPasswordHash(text);
  if (name === 'key' && path.at(-2) === 'tls') return !text.includes('PRIVATE KEY');
  // Outside HTTP, a query has options such as `sslmode`.
  const address = /^https?:/i.test(text) ? text : text.replace(/\?.*/, '');
  return isHarmlessAddress(name === 'proxy' ? 'url' : name, address);
}

function nameOf(path: FieldPath): string {
  return simplify(path.findLast((step) => typeof step === 'string') ?? '');
}
