declare function atob(base64: string): string;
declare function btoa(binary: string): string;

/** Decodes Base64. Throws if the string is not Base64. */
export function base64ToBytes(base64: string): Uint8Array {
  const binary = atob(base64);
  const bytes = new Uint8Array(binary.length);
  for (let index = 0; index < bytes.length; index += 1) bytes[index] = binary.charCodeAt(index);
  return bytes;
}

/** Encodes as Base64, with padding. */
export function bytesToBase64(bytes: Uint8Array): string {
  let binary = '';
  for (let start = 0; start < bytes.length; start += 4096) {
    // A spread would read the bytes through an iterator, which takes several times as long.
    binary += String(Reflect.apply(String.fromCharCode, undefined, bytes.subarray(start, start + 4096)));
  }
  return btoa(binary);
}
