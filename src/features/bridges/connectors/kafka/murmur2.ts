const factor = 0x5bd1_e995;

/**
 * The hash with which Kafka's Java client chooses a partition, with the sign bit cleared. The implementation in the
 * client library is slow, because it uses BigInt.
 */
export function murmur2(key: Buffer): number {
  const alignedLength = key.length & ~3;
  let hash = 0x9747_b28c ^ key.length;
  for (let at = 0; at < alignedLength; at += 4) {
    const word = Math.imul(key.readInt32LE(at), factor);
    hash = Math.imul(hash, factor) ^ Math.imul(word ^ (word >>> 24), factor);
  }
  if (alignedLength < key.length) {
    hash = Math.imul(hash ^ key.readUIntLE(alignedLength, key.length - alignedLength), factor);
  }
  hash = Math.imul(hash ^ (hash >>> 13), factor);
  return (hash ^ (hash >>> 15)) & 0x7fff_ffff;
}
