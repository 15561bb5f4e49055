import { bytesToText } from '../../src/base/text.ts';

/** What a client reads. The console gives a long text to its socket as UTF-8. */
export function sentToText(sent: string | Uint8Array): string {
  return typeof sent === 'string' ? sent : bytesToText(sent);
}
