/**
 * Estimates from its source how much heap JSON would take once it is parsed, so that untrusted input can be refused
 * before `JSON.parse` exhausts the memory.
 */
import { ClusterError } from './errors.ts';
import { partsBytesMax } from './limits.ts';
import { parseJson } from './parse-json.ts';

/**
 * True if parsing this JSON would take far more memory than the string. An object or array costs about 64 bytes, but
 * can be written with three. The JSON may have 65,536 of them, plus one for every 8 characters.
 */
export function isJsonTooDense(text: string): boolean {
  let containersLeft = 65_536 + text.length / 8;
  if (text.length <= containersLeft) return false;
  let isInString = false;
  for (let at = 0; at < text.length; at += 1) {
    const code = text.charCodeAt(at);
    if (code === quote) isInString = !isInString;
    else if (isInString) at += code === backslash ? 1 : 0;
    else if ((code === openList || code === openObject) && (containersLeft -= 1) < 0) return true;
  }
  return false;
}

/**
 * Estimates the heap bytes of JSON together with its parsed value. A character can take two bytes in each. Brackets
 * inside strings count too, which errs on the safe side.
 */
export function findJsonHeapBytes(json: string | Uint8Array): number {
  let bytes = 4 * json.length;
  for (let at = 0; at < json.length; at += 1) {
    const code = typeof json === 'string' ? json.charCodeAt(at) : json[at];
    if (code === openList || code === openObject) bytes += 64;
    else if (code === comma) bytes += 16;
  }
  return bytes;
}

/**
 * True if the objects, arrays, fields and items of JSON would take more than `bytesMax` of the heap. Its strings do not
 * count.
 */
export function exceedsStructureBytes(text: string, bytesMax: number): boolean {
  // No character costs more than 64 bytes, so a short string needs no scan.
  if (text.length * 64 <= bytesMax) return false;
  let [left, isInString] = [bytesMax, false];
  for (let at = 0; at < text.length && left >= 0; at += 1) {
    const code = text.charCodeAt(at);
    if (code === quote) isInString = !isInString;
    else if (isInString) at += code === backslash ? 1 : 0;
    else if (code === openList || code === openObject) left -= 64;
    else if (code === comma) left -= 16;
    else if (code === colon) left -= 48;
  }
  return left < 0;
}

/** `parseJson` for a payload of any length. Throws `too-large`, without parsing it, if it exceeds `partsBytesMax`. */
export function parseLimitedJson(text: string): unknown {
  if (!exceedsStructureBytes(text, partsBytesMax)) return parseJson(text);
  throw new ClusterError('too-large', `the parts of this JSON would take more than ${partsBytesMax} bytes of memory`);
}

/** The error message for JSON that is too dense. */
export const tooDenseText = 'it has too many objects and lists for its size; send it in parts';

const [quote, backslash, openList, openObject, comma, colon] = [0x22, 0x5c, 0x5b, 0x7b, 0x2c, 0x3a];
