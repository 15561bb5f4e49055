import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { ClusterError } from '../../core/errors.js';

/** Imports a module of the user. Rejects with `invalid-options`. */
export async function importModule(file: string): Promise<object> {
  try {
    const exported: object = await import(pathToFileURL(resolve(file)).href);
    return exported;
  } catch (cause) {
    const isTypeScript = cause instanceof Error && 'code' in cause && cause.code === 'ERR_UNKNOWN_FILE_EXTENSION';
    const todo = isTypeScript
      ? '; compile it to JavaScript, or start scalebus with a Node.js that reads TypeScript'
      : '';
    throw moduleError(file, `${cause instanceof Error ? cause.message : String(cause)}${todo}`, cause);
  }
}

/** Says why a module of the user cannot be loaded. */
export function moduleError(file: string, why: string, cause?: unknown): ClusterError {
  return new ClusterError('invalid-options', `module ${file} cannot be loaded: ${why}`, { cause });
}
