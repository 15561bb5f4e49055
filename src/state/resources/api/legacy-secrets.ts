/** Compatibility with nodes up to release 23bcc59, which do not resolve variables in secrets. */
import { isRecord } from '../../../config/field-errors.ts';
import { isPlainSecret } from '../../../config/secret-text.ts';
import { simplify } from '../../../config/similar-names.ts';
import { findYamlLimits } from '../../../config/yaml-limits.ts';
import type { ResourceSource } from '../api.ts';
import { readSources } from '../read-sources.ts';
import { kindOf } from '../stored-resource.ts';
import { openDocument } from './open-document.ts';

/**
 * The fields that older nodes take as literal secrets, by kind. The list describes those releases, so it never grows.
 * The other secrets of rules are templates, in which older nodes reject an unknown name.
 */
const olderSecrets: ReadonlyMap<string, RegExp> = new Map([
  ['account', /^key$/],
  ['listener', /^(?:password|tls\.(?:key|passphrase))$/],
  ['mqtt-broker', /^logins\.(?:secret|database|url|jwksurl|headers\..*)$|(?:^|\.)tls\.(?:key|passphrase)$/],
  ['mqtt-gateway', /^tls\.(?:key|passphrase)$/],
  ['bridge', /^(?:(?:backup|hybrid)?servers?|username|password|secret|credentials|headers|tls|ssl)(?:\.|$)/],
  ['rule', /(?:^|\.)mail\.(?:server|user|password)$/],
]);

/**
 * Returns the location and name of the first secret that an older node would read differently, or `undefined` if there
 * is none.
 */
export async function findVariableSecret(sources: readonly ResourceSource[]): Promise<string | undefined> {
  // Errors in the files are left for the node to report. This also runs in a console, whose heap size is unknown here.
  const readContext = { limits: findYamlLimits(0) };
  // No digest is needed, so the hash function is a stub.
  const { drafts } = await readSources(sources, () => '', readContext);
  for (const { resource, file, line } of drafts.values()) {
    const kind = kindOf(resource.id);
    const secrets = olderSecrets.get(kind);
    if (secrets === undefined) continue;
    for (const [path, text] of stringsOf(openDocument(resource).texts, [])) {
      const names = path.map(simplify).join('.');
      const isVariable = secrets.test(names) && !isPlainSecret(text);
      // Older nodes also do not know `${RULE_...}` variables in rules, or an `env` field in a login header.
      const usesNewSyntax = kind === 'rule' ? text.includes('${RULE_') : /^logins\.headers\..*\.env$/.test(names);
      if (isVariable || usesNewSyntax) return `${file}:${line}: ${path.join('.')} of ${resource.id}`;
    }
  }
  return undefined;
}

/** Yields each string in a value, with the names of its enclosing fields. */
function* stringsOf(value: unknown, path: readonly string[]): Generator<readonly [readonly string[], string]> {
  if (typeof value === 'string') yield [path, value];
  else if (Array.isArray(value)) for (const item of value) yield* stringsOf(item, path);
  else if (isRecord(value)) for (const [name, part] of Object.entries(value)) yield* stringsOf(part, [...path, name]);
}
