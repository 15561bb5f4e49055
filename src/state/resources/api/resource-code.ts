/**
 * Lets a resource document carry JavaScript, such as a device protocol, as an attached file. `apply` signs the file
 * with the *code key* (`SCALEBUS_CODE_KEY`), a secret that is separate from the cluster key. A node runs the file only
 * if it has the same code key.
 */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { readAnySpelling } from '../../../config/similar-names.ts';
import { ClusterError, errorText } from '../../../base/errors.ts';
import { textToBytes } from '../../../base/text.ts';
import type { ResourceDocument } from '../../../host/resource-kind.ts';

/** Returns the signature that proves that a holder of the code key sent this file. */
export function signCode(base64: string, codeKey: string): string {
  return createHmac('sha256', codeKey).update('scalebus code 1\n').update(base64).digest('hex');
}

/**
 * Imports the module that a field refers to. Each node verifies the signature itself, because anyone with the cluster
 * key can write to the registry.
 */
export async function importCode(
  { texts, files }: ResourceDocument,
  field: string,
  codeKey: string | undefined,
): Promise<object> {
  const refuse = (reason: string): ClusterError => new ClusterError('unauthorized', `${field}: ${reason}`);
  const name = String(readAnySpelling(texts, field));
  const file = files.get(name);
  if (file === undefined) throw new ClusterError('invalid-options', `${field}: give a module, such as !file meter.js`);
  if (codeKey === undefined) throw refuse('the node runs no code of documents: start it with SCALEBUS_CODE_KEY');
  const [actual, expected] = [textToBytes(file.signature ?? ''), textToBytes(signCode(file.base64, codeKey))];
  if (actual.length !== expected.length || !timingSafeEqual(actual, expected)) {
    throw refuse(`${name} must be a .js or .mjs file that is applied with the SCALEBUS_CODE_KEY of the node`);
  }
  const url = `data:text/javascript;base64,${file.base64}`;
  try {
    const exported: object = await import(url);
    return exported;
  } catch (error) {
    // The error contains the whole module as its URL, so it is not attached as the cause.
    const reason = errorText(error).replaceAll(url, name);
    throw new ClusterError(
      'invalid-options',
      `${field}: ${reason}; give one ES module that imports only node: modules`,
    );
  }
}
