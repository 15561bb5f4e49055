import { readField } from '../../../base/errors.ts';
import { hashText } from '../../../base/hash.ts';

/**
 * The manifest of a data directory: its format version, the release that wrote it, and the name of the node that last
 * used it.
 */
export interface DirectoryManifest {
  readonly format: number;
  readonly writtenBy: string;
  readonly node: string | undefined;
}

/** The manifest file and its backup. The first intact one is used. */
export const manifestFileNames = ['scalebus.json', 'scalebus.json.copy'] as const;

const checkFieldPrefix = ',"check":';

/** Encodes a manifest as one line of JSON. The last field, `check`, is a hash of everything before it. */
export function encodeManifest({ format, writtenBy, node }: DirectoryManifest): string {
  const head = JSON.stringify({ format, writtenBy, node }).slice(0, -1);
  return `${head}${checkFieldPrefix}${hashText(head) >>> 0}}\n`;
}

/** Parses a manifest, and throws if it is corrupt. `check` is optional, because earlier releases did not write it. */
export function parseManifest(text: string): DirectoryManifest {
  const manifest: unknown = JSON.parse(text);
  const [format, node, check] = ['format', 'node', 'check'].map((field) => readField(manifest, field));
  if (typeof format !== 'number') throw new TypeError('it has no format');
  if (check !== undefined && check !== hashText(text.slice(0, text.lastIndexOf(checkFieldPrefix))) >>> 0) {
    throw new TypeError('its checksum is wrong');
  }
  return {
    format,
    writtenBy: String(readField(manifest, 'writtenBy')),
    node: typeof node === 'string' ? node : undefined,
  };
}
