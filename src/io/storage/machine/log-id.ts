/** Log ids are 16 bytes in files and 32 hexadecimal digits in programs. */

/** Decodes a hexadecimal string into `target` at offset `at`. */
export function hexInto(hex: string, target: Uint8Array, at: number): void {
  for (let index = 0; index < hex.length; index += 2) {
    target[at + index / 2] = Number.parseInt(hex.slice(index, index + 2), 16);
  }
}

/** Encodes a range of bytes as a hexadecimal string. */
export function bytesToHex(bytes: Uint8Array, start: number, end: number): string {
  // Use `join`, because V8 would store a concatenated string as a rope that retains all its parts.
  const pairs: string[] = [];
  for (let at = start; at < Math.min(end, bytes.length); at += 1) pairs.push(digitPairs[bytes[at] ?? 0] ?? '');
  return pairs.join('');
}

const digitPairs = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, '0'));
