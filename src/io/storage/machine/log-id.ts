/** Log ids are 16 bytes in files and 32 hexadecimal digits in programs. */

/** Writes the bytes that hexadecimal digits stand for. */
export function hexInto(hex: string, target: Uint8Array, at: number): void {
  for (let index = 0; index < hex.length; index += 2) {
    target[at + index / 2] = Number.parseInt(hex.slice(index, index + 2), 16);
  }
}

/** Returns two digits for each byte. */
export function bytesToHex(bytes: Uint8Array, start: number, end: number): string {
  // Joined, because a text that grows piece by piece keeps all its pieces.
  const pairs: string[] = [];
  for (let at = start; at < Math.min(end, bytes.length); at += 1) pairs.push(digitPairs[bytes[at] ?? 0] ?? '');
  return pairs.join('');
}

const digitPairs = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, '0'));
