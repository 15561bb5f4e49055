import { isScalar, parseDocument } from 'yaml';

/**
 * Sets or removes fields of one map in the YAML that `get` shows, for the next `apply`. Returns `undefined` if that
 * would lose something: if the first of the fields refers to a variable, or the document refers to a file.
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
