import { readField } from '../../../base/errors.js';
import { hashText } from '../../../base/hash.js';

/**
 * The manifest of a data directory: its format version, the release that wrote it, and the name of the node that last
 * used it.
 */
export interface FolderSign {
  readonly format: number;
  readonly writtenBy: string;
  readonly node: string | undefined;
}

/** The manifest file and its backup. The first intact one is used. */
export const signFiles = ['scalebus.json', 'scalebus.json.copy'] as const;

const checkMark = ',"check":';

/** Encodes a manifest as one line of JSON. The last field, `check`, is a hash of everything before it. */
export function signToText({ format, writtenBy, node }: FolderSign): string {
  const head = JSON.stringify({ format, writtenBy, node }).slice(0, -1);
  return `${head}${checkMark}${hashText(head) >>> 0}}\n`;
}

/** Parses a manifest, and throws if it is corrupt. `check` is optional, because earlier releases did not write it. */
export function textToSign(text: string): FolderSign {
  const sign: unknown = JSON.parse(text);
  const [format, node, check] = ['format', 'node', 'check'].map((field) => readField(sign, field));
  if (typeof format !== 'number') throw new TypeError('it has no format');
  if (check !== undefined && check !== hashText(text.slice(0, text.lastIndexOf(checkMark))) >>> 0) {
    throw new TypeError('its checksum is wrong');
  }
  return { format, writtenBy: String(readField(sign, 'writtenBy')), node: typeof node === 'string' ? node : undefined };
}
