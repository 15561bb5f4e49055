import { readField } from '../../../base/errors.js';
import { hashText } from '../../../base/hash.js';

/** What a data folder says about itself. */
export interface FolderSign {
  readonly format: number;
  readonly writtenBy: string;
  readonly node: string | undefined;
}

/** The file of the sign, and its copy. The first one that is whole counts. */
export const signFiles = ['scalebus.json', 'scalebus.json.copy'] as const;

const checkMark = ',"check":';

/** One line of JSON. Its last field is the hash of the text before it. */
export function signToText({ format, writtenBy, node }: FolderSign): string {
  const head = JSON.stringify({ format, writtenBy, node }).slice(0, -1);
  return `${head}${checkMark}${hashText(head) >>> 0}}\n`;
}

/** Throws for a damaged text. Earlier releases wrote no `check`. */
export function textToSign(text: string): FolderSign {
  const sign: unknown = JSON.parse(text);
  const [format, node, check] = ['format', 'node', 'check'].map((field) => readField(sign, field));
  if (typeof format !== 'number') throw new TypeError('it has no format');
  if (check !== undefined && check !== hashText(text.slice(0, text.lastIndexOf(checkMark))) >>> 0) {
    throw new TypeError('its checksum is wrong');
  }
  return { format, writtenBy: String(readField(sign, 'writtenBy')), node: typeof node === 'string' ? node : undefined };
}
