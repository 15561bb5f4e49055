import { timeToText } from '../../../base/date-text.ts';
import type { FileInfo, SignedFile } from '../api.ts';

/** Formats a file as one line of a list. */
export function fileToLine({ name, size, sha256, storedMs }: FileInfo): string {
  return `${name}  ${size} bytes  ${timeToText(storedMs)}  sha256 ${sha256}`;
}

/** Formats a signed file. The URL comes first, so that a script can take the first line. */
export function signedToLines({ url, ticket, expiresMs }: SignedFile): readonly string[] {
  return [
    url ?? 'no address, because no node has a port for files (--files HOST:PORT)',
    `ticket ${ticket}, valid until ${timeToText(expiresMs)}`,
  ];
}
