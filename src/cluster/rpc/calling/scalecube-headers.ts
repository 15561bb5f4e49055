import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';

/**
 * The RSocket metadata of ScaleCube Services, a Java microservice library, is a map of headers. The Java side's
 * configuration decides its encoding.
 */
export interface ScalecubeHeaders {
  write(headers: Readonly<Record<string, string>>): Uint8Array;
  /** Throws for malformed metadata. */
  read(metadata: Uint8Array): Readonly<Record<string, string>>;
}

/**
 * ScaleCube's default: the number of headers, then each name and value with its length. All numbers have four bytes.
 */
export const binaryHeaders: ScalecubeHeaders = {
  write(headers) {
    const writer = new ByteWriter();
    const entries = Object.entries(headers);
    writer.u32(entries.length);
    for (const bytes of entries.flat().map(textToBytes)) {
      writer.u32(bytes.length);
      writer.bytes(bytes);
    }
    return writer.take();
  },
  read(metadata) {
    const entries: [string, string][] = [];
    const reader = new ByteReader(metadata);
    for (let remaining = reader.u32(); remaining > 0; remaining -= 1) {
      const [key, value] = [reader.bytes(reader.u32()), reader.bytes(reader.u32())];
      if (!reader.ok) throw new RangeError('the headers end too early');
      entries.push([bytesToText(key), bytesToText(value)]);
    }
    return Object.fromEntries(entries);
  },
};

/** The encoding of a server with `headersCodec(new JacksonCodec())`. */
export const jsonHeaders: ScalecubeHeaders = {
  write: (headers) => textToBytes(JSON.stringify(headers)),
  read(metadata) {
    const parsed: unknown = metadata.length === 0 ? {} : JSON.parse(bytesToText(metadata));
    if (typeof parsed !== 'object' || parsed === null) throw new TypeError('the headers are not an object');
    // Java writes `null` for a header without a value.
    const entries = Object.entries(parsed).filter(([, value]) => value !== null);
    return Object.fromEntries(entries.map(([name, value]) => [name, String(value)]));
  },
};
