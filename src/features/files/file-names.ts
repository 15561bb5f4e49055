import { toOwnName } from '../../base/tenant-names.ts';

/** Name prefix of all streams that hold the bytes of files. No stream permission gives a user access to them. */
export const fileStreamPrefix = 'scalebus-file';

/** Returns the last segment of a file name, without the prefix of a tenant. A signed URL ends with it. */
export function toBaseName(name: string): string {
  return toOwnName(name).split('/').at(-1) ?? '';
}
