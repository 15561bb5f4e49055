import { toOwnName } from '../../base/tenant-names.js';

/** The names of all streams with the bytes of files begin with this. `isFileStream` closes them to logins. */
export const streamMark = 'scalebus-file';

/** What a signed address ends with. */
export function toBaseName(name: string): string {
  return toOwnName(name).split('/').at(-1) ?? '';
}
