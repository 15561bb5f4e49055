import { toOwnName } from '../../base/tenant-names.js';

/** Name prefix of all streams that hold file contents. Logins cannot access them (see `isFileStream`). */
export const fileStreamPrefix = 'scalebus-file';

/** Returns the last segment of a file name, with which a signed URL ends. */
export function toBaseName(name: string): string {
  return toOwnName(name).split('/').at(-1) ?? '';
}
