import { ByteReader, ByteWriter } from '../../../base/bytes.js';
import { readField } from '../../../base/errors.js';
import { bytesToText, textToBytes } from '../../../base/text.js';

/**
 * The RSocket metadata of ScaleCube Services, a Java microservice library, is a map of headers. The server's
 * configuration decides its encoding.
 */
export interface ScalecubeHeaders {
  write(headers: Readonly<Record<string, string>>): Uint8Array;
  /** Returns one header; `undefined` if it is missing. Throws for malformed metadata. */
  find(metadata: Uint8Array, name: string): unknown;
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
  find(metadata, name) {
    const reader = new ByteReader(metadata);
    for (let remaining = reader.u32(); remaining > 0; remaining -= 1) {
      const [key, value] = [reader.bytes(reader.u32()), reader.bytes(reader.u32())];
      if (!reader.ok) throw new RangeError('the headers end too early');
      if (bytesToText(key) === name) return bytesToText(value);
    }
    return undefined;
  },
};

/** The encoding of a server with `headersCodec(new JacksonCodec())`. */
export const jsonHeaders: ScalecubeHeaders = {
  write: (headers) => textToBytes(JSON.stringify(headers)),
  find: (metadata, name) => (metadata.length === 0 ? undefined : readField(JSON.parse(bytesToText(metadata)), name)),
};
