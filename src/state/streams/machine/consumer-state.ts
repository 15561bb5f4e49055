import { ByteReader, ByteWriter } from '../../../core/bytes.js';
import type { ConsumerState, OpenWork } from './consumer-machine.js';

/** The version of the stored form; see docs/reference/formats.md. */
const stateVersion = 1;

/** Writes the state of a consumer as the home stores it. */
export function consumerStateToBytes({ position, open }: ConsumerState): Uint8Array {
  const writer = new ByteWriter(16 + open.length * 3);
  writer.u8(stateVersion);
  writer.varint(position);
  writer.varint(open.length);
  let last = 0;
  for (const { sequence, attempt } of open) {
    writer.varint(sequence - last);
    writer.varint(attempt);
    last = sequence;
  }
  return writer.view();
}

/** Reads it; `undefined` for bytes that no release wrote. */
export function bytesToConsumerState(bytes: Uint8Array): ConsumerState | undefined {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== stateVersion) return undefined;
  const position = reader.varint();
  const count = reader.varint();
  const open: OpenWork[] = [];
  let sequence = 0;
  for (let index = 0; index < count && reader.ok; index += 1) {
    sequence += reader.varint();
    open.push({ sequence, attempt: reader.varint() });
  }
  return reader.ok && reader.remaining === 0 ? { position, open } : undefined;
}
