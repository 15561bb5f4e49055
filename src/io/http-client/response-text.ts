/** Matches the content types that are always text. */
import { isUtf8 } from 'node:buffer';
import { TextDecoder } from 'node:util';

const textTypes = /^\s*text\/|\b(?:json|ndjson|xml|yaml|javascript|x-www-form-urlencoded)\b/i;

/**
 * Decodes the body of a response. A byte order mark takes precedence and is skipped, then the `charset`, and the
 * default is UTF-8. Invalid sequences become U+FFFD.
 */
export function decodeResponseBody(bytes: Uint8Array, contentType: string): string {
  const decoder = openDecoder(findMarkedEncoding(bytes) ?? findCharset(contentType));
  // Many servers label everything Latin-1 or ASCII, and real Latin-1 is hardly ever valid UTF-8.
  if (decoder.encoding === 'utf-8' || (decoder.encoding === 'windows-1252' && isUtf8(bytes))) {
    return new TextDecoder().decode(bytes);
  }
  return decoder.decode(bytes);
}

/**
 * Whether the body of a response is text. Unless the content type says so, the bytes decide, because servers also send
 * text as `application/octet-stream`.
 */
export function isTextResponse(bytes: Uint8Array, contentType: string): boolean {
  if (textTypes.test(contentType)) return true;
  // Some servers add a charset to every type.
  if (/^\s*(?:image|audio|video|font)\//i.test(contentType)) return bytes.length === 0;
  // The control characters that mark binary data in the MIME Sniffing Standard.
  const hasControls = bytes.some((byte) => byte < 0x20 && ![0x09, 0x0a, 0x0c, 0x0d, 0x1b].includes(byte));
  return !hasControls && (isUtf8(bytes) || openDecoder(findCharset(contentType)).encoding !== 'utf-8');
}

function findMarkedEncoding([first, second, third]: Uint8Array): string | undefined {
  if (first === 0xef && second === 0xbb && third === 0xbf) return 'utf-8';
  if (first === 0xff && second === 0xfe) return 'utf-16le';
  return first === 0xfe && second === 0xff ? 'utf-16be' : undefined;
}

function findCharset(contentType: string): string | undefined {
  return /;\s*charset\s*=\s*["']?([\w.:-]+)/i.exec(contentType)?.[1];
}

function openDecoder(label: string | undefined): TextDecoder {
  try {
    return new TextDecoder(label);
  } catch {
    // The request has already taken effect, so an unknown charset must not make it fail.
    return new TextDecoder();
  }
}
