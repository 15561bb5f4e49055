/** Reads the credentials that a client of ScaleCube Services, a Java microservice library, sends as the data of SETUP. */
import { ByteReader } from '../../base/bytes.ts';
import { bytesToText } from '../../base/text.ts';
import type { RsocketCredentials } from '../../cluster/rpc/composite-metadata.ts';

/** The constants of the Java Object Serialization Stream Protocol that a map of credentials uses. */
const java = {
  magicAndVersion: 0xaced_0005,
  reference: 0x71,
  classDescription: 0x72,
  object: 0x73,
  string: 0x74,
  blockData: 0x77,
  /** Handles count from 0x7e0000, and the class and the object take the first two. */
  firstStringHandle: 0x7e_0002,
  /** The serial version, the flags, a field count of zero, the end of the annotations, and no superclass. */
  classRestBytes: 8 + 1 + 2 + 1 + 1,
} as const;

/**
 * Returns `undefined` if there are no credentials, or they are malformed. ScaleCube 2.13 sends bytes that its user has
 * chosen: a token, or `user:password`. ScaleCube 2.10 sends a map with `token`, or with `user` and `password`.
 */
export function findScalecubeCredentials(data: Uint8Array): RsocketCredentials | undefined {
  if (data.length === 0) return undefined;
  const reader = new ByteReader(data);
  if (reader.u32() === java.magicAndVersion) {
    const map = findSerializedMap(reader);
    const [token, user, password] = [map?.get('token'), map?.get('user'), map?.get('password')];
    if (token !== undefined) return { token };
    return user === undefined || password === undefined ? undefined : { user, password };
  }
  // Neither a token nor the name of an account contains a colon.
  const text = bytesToText(data);
  const colon = text.indexOf(':');
  return colon < 0 ? { token: text } : { user: text.slice(0, colon), password: text.slice(colon + 1) };
}

/**
 * Reads the one serialized class that ScaleCube sends. It writes the number of entries, and then each key as primitive
 * data and each value as a string object. Java wraps adjacent primitive data in a block with a tag and a length.
 */
function findSerializedMap(reader: ByteReader): ReadonlyMap<string, string> | undefined {
  if (reader.u8() !== java.object || reader.u8() !== java.classDescription) return undefined;
  reader.skip(reader.u16() + java.classRestBytes);
  const map = new Map<string, string>();
  const strings: string[] = [];
  for (let isFirst = true; reader.u8() === java.blockData && reader.ok; isFirst = false) {
    const block = new ByteReader(reader.bytes(reader.u8()));
    if (isFirst) block.skip(4);
    const key = readJavaString(block);
    const tag = reader.u8();
    // A string that was written before is replaced by a reference to it. Any other tag is that of `null`.
    if (tag === java.string) strings.push(readJavaString(reader));
    const index = tag === java.reference ? reader.u32() - java.firstStringHandle : strings.length - 1;
    const value = tag === java.string || tag === java.reference ? strings[index] : undefined;
    if (value !== undefined) map.set(key, value);
  }
  return reader.ok ? map : undefined;
}

/** Reads a length and Java's modified UTF-8, which encodes each UTF-16 code unit separately in one to three bytes. */
function readJavaString(reader: ByteReader): string {
  const bytes = new ByteReader(reader.bytes(reader.u16()));
  const sixBits = (): number => bytes.u8() & 0x3f;
  let text = '';
  while (bytes.ok && bytes.remaining > 0) {
    const first = bytes.u8();
    if (first < 0x80) text += String.fromCharCode(first);
    else if (first < 0xe0) text += String.fromCharCode(((first & 0x1f) << 6) | sixBits());
    else text += String.fromCharCode(((first & 0x0f) << 12) | (sixBits() << 6) | sixBits());
  }
  return text;
}
