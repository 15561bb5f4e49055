import { writeMetric } from '../../../../src/features/devices/protocols/sparkplug/birth.ts';
import { writeField } from '../../../../src/features/devices/protocols/sparkplug/protobuf.ts';

/** A birth whose metrics `m0`, `m1` and so on have their number as alias and as value. */
export function largeBirth(length: number): Buffer {
  const metrics = Array.from({ length }, (_, alias) => writeMetric({ name: `m${alias}`, type: 3, alias }, alias) ?? []);
  return Buffer.from(metrics.flat());
}

/** The payload around a compressed body. */
export function compressed(body: Uint8Array): Buffer {
  return Buffer.from([...writeField(4, Buffer.from('SPBV1.0_COMPRESSED')), ...writeField(5, body)]);
}
