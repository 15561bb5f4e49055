import { isScalar, parseDocument } from 'yaml';

/**
 * Replaces secrets in a resource on behalf of a command, such as the rotation of a product's provisioning secret.
 * `shown` is the YAML as `get` shows it, with its secrets hidden. Sets the `fields` below the top-level field `map`, or
 * removes those that are `undefined`, and returns the YAML for the next `apply`.
 *
 * Returns `undefined` if that would lose something: if the first of the fields is not a hidden value, for example
 * because it refers to a variable, or if the document refers to a file.
 */
export function replaceSecrets(
  shown: string,
  map: string,
  fields: Readonly<Record<string, string | undefined>>,
): string | undefined {
  const document = parseDocument(shown, { logLevel: 'silent' });
  const first = document.getIn([map, Object.keys(fields)[0]], true);
  if (!isScalar(first) || first.tag !== '!hidden' || shown.includes('!file')) return undefined;
  for (const [name, value] of Object.entries(fields)) {
    // Create a new YAML node, so that the old tag is dropped, and escape anything that resembles a placeholder.
    if (value === undefined) document.deleteIn([map, name]);
    else document.setIn([map, name], document.createNode(value.replaceAll('${', () => '$${')));
  }
  return document.toString({ lineWidth: 0 });
}
