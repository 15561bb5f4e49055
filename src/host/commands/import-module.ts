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
    throw moduleError(file, cause instanceof Error ? cause.message : String(cause), cause);
  }
}

/** Creates the error for a user's module that cannot be loaded. */
export function moduleError(file: string, reason: string, cause?: unknown): ClusterError {
  return new ClusterError('invalid-options', `module ${file} cannot be loaded: ${reason}`, { cause });
}
