import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { ClusterError } from '../../base/errors.ts';

/** Imports a user's module. Each new `version` imports it again. Rejects with `invalid-options`. */
export async function importModule(file: string, version?: string): Promise<object> {
  try {
    const query = version === undefined ? '' : `?${encodeURIComponent(version)}`;
    const exported: object = await import(pathToFileURL(resolve(file)).href + query);
    return exported;
  } catch (cause) {
    const isTypeScript = cause instanceof Error && 'code' in cause && cause.code === 'ERR_UNKNOWN_FILE_EXTENSION';
    const remedy = isTypeScript
      ? '; compile it to JavaScript, or start scalebus with a Node.js that reads TypeScript'
      : '';
    throw moduleError(file, `${cause instanceof Error ? cause.message : String(cause)}${remedy}`, cause);
  }
}

/** Creates the error for a user's module that cannot be loaded. */
export function moduleError(file: string, reason: string, cause?: unknown): ClusterError {
  return new ClusterError('invalid-options', `module ${file} cannot be loaded: ${reason}`, { cause });
}
