/**
 * The messages of the handshake ("hello"): the two request-responses that begin every link.
 *
 *     dialer    hello      name, epoch, role, purpose, address, versions, capabilities, nonce
 *     acceptor  challenge  the same fields about itself
 *     dialer    proof      its proof
 *     acceptor  welcome    its proof; or ERROR REJECTED with a refusal
 *
 * A dialer that needs only the acceptor's proof, and no link, sends its own proof with the kind `question`.
 *
 * If there is a key and both sides announce `encryptionCapability`, the first proof never makes a link. After its
 * welcome, both sides start TLS with the key of `deriveLinkKey`, and the dialer sends SETUP and its proof again.
 *
 * A proof is the HMAC-SHA-256 of a label and both whole messages under the cluster key, so it covers names, epochs,
 * both nonces, versions and capabilities. A message is a version byte (1), a kind byte, and fields of (tag, length,
 * bytes). Unknown tags are skipped.
 */
import { ByteReader, ByteWriter, emptyBytes } from '../../base/bytes.ts';
import { isNodeName } from '../../base/ids.ts';
import { nodeNameBytesMax } from '../../base/limits.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import type { Secrets } from '../../base/secrets.ts';

/** A node's description of itself in a hello or a challenge. */
export interface HelloMessage {
  readonly name: string;
  /** A number that is higher each time a node of this name starts. */
  readonly epoch: number;
  /** `peer` is a member of the cluster, and `guest` a program that connects without being one. */
  readonly role: 'peer' | 'guest';
  /** `exchange`: a short-lived connection that does not become the link. */
  readonly purpose: 'link' | 'exchange';
  readonly address: string;
  readonly wireMin: number;
  readonly wireMax: number;
  readonly capabilities: readonly string[];
  readonly nonce: Uint8Array;
  /**
   * True if this connection should replace an existing link between the two nodes. Normally the connection that the
   * node with the smaller name has dialed wins. A node sets this flag, for example, if its last hello was refused as a
   * duplicate although it has no link, which means that the other side still holds a half-open connection.
   */
  readonly insists: boolean;
  /** The name that the dialer expects; empty for any. */
  readonly expectedName: string;
  /** The last epoch of the receiver that the sender knows; 0 if it knows none, or has a link to the receiver. */
  readonly lastEpoch: number;
  /**
   * Says that the dialer proves its key first, so that an unauthenticated client gets no proof to test guessed keys
   * against. Both sides set it, and a peer that does not is refused.
   */
  readonly dialerFirst: boolean;
}

export type HelloKind = 'hello' | 'challenge' | 'proof' | 'welcome' | 'question';

/**
 * Returns the bytes of a hello, or of a challenge. The numbers are the field tags, which `toMessage`
 * reads. A flag is true if its empty field is present.
 */
export function encodeHello(kind: 'hello' | 'challenge', message: HelloMessage): Uint8Array {
  const writer = beginMessage(kind);
  writeField(writer, 1, textToBytes(message.name));
  writeField(writer, 2, encodeU64(message.epoch));
  writeField(writer, 3, Uint8Array.of(message.role === 'peer' ? 0 : 1));
  writeField(writer, 4, Uint8Array.of(message.purpose === 'link' ? 0 : 1));
  writeField(writer, 5, textToBytes(message.address));
  writeField(writer, 6, Uint8Array.of(message.wireMin, message.wireMax));
  for (const capability of message.capabilities) writeField(writer, 7, textToBytes(capability));
  writeField(writer, 8, message.nonce);
  if (message.insists) writeField(writer, 9, emptyBytes);
  if (message.expectedName !== '') writeField(writer, 10, textToBytes(message.expectedName));
  if (message.lastEpoch > 0) writeField(writer, 12, encodeU64(message.lastEpoch));
  if (message.dialerFirst) writeField(writer, 13, emptyBytes);
  return writer.take();
}

/** Returns a message with a proof as its last field. The dialer appends its proof to `encodeProof`. */
export function withProof(message: Uint8Array, proof: Uint8Array): Uint8Array {
  const writer = new ByteWriter(message.length + proofFieldBytes);
  writer.bytes(message);
  writeField(writer, 11, proof);
  return writer.take();
}

/** Splits a message into the proof and the bytes before it; `undefined` if the last field is not a proof. */
export function splitProof(bytes: Uint8Array): { readonly body: Uint8Array; readonly proof: Uint8Array } | undefined {
  const at = bytes.length - proofFieldBytes;
  // A proof field is its tag (11), one length byte, and the proof.
  if (at < 2 || bytes[at] !== 11 || bytes[at + 1] !== proofBytes) return undefined;
  return { body: bytes.subarray(0, at), proof: bytes.subarray(at + 2) };
}

/** Returns the dialer's second message without its proof. */
export function encodeProof(kind: 'proof' | 'question'): Uint8Array {
  return beginMessage(kind).take();
}

/** Returns a welcome without its proof. */
export function encodeWelcome(): Uint8Array {
  return beginMessage('welcome').take();
}

/** Reads any of the messages; `undefined` if it is malformed or has another version. */
export function decodeHello(
  bytes: Uint8Array,
): { readonly kind: HelloKind; readonly message: HelloMessage } | undefined {
  const reader = new ByteReader(bytes);
  const version = reader.u8();
  const kind = helloKinds[reader.u8()];
  if (!reader.ok || version !== helloVersion || kind === undefined) return undefined;
  const message = readFields(reader);
  const hasIdentity = kind === 'hello' || kind === 'challenge';
  const isValid =
    !hasIdentity || (message !== undefined && isNodeName(message.name) && message.nonce.length === nonceBytes);
  return message !== undefined && isValid ? { kind, message } : undefined;
}

/** The bytes that a proof covers. */
export interface Transcript {
  readonly hello: Uint8Array;
  readonly challenge: Uint8Array;
}

/** Announced by a side that can encrypt a plain connection. The proofs cover it, so nobody can remove it in transit. */
export const encryptionCapability = 'psk-tls-1';

/** Returns the proof of one side under one key. */
export function prove(
  secrets: Secrets,
  key: Uint8Array,
  side: 'dialer' | 'acceptor',
  transcript: Transcript,
): Uint8Array {
  return sign(secrets, key, side, transcript);
}

/** Returns the pre-shared key for TLS. It is never sent, and fits only the connection that had this handshake. */
export function deriveLinkKey(secrets: Secrets, key: Uint8Array, transcript: Transcript): Uint8Array {
  return sign(secrets, key, 'encryption', transcript);
}

function sign(secrets: Secrets, key: Uint8Array, label: string, transcript: Transcript): Uint8Array {
  const writer = new ByteWriter(1024);
  writer.text(`scalebus link ${label}`);
  writer.block(transcript.hello);
  writer.block(transcript.challenge);
  return secrets.hmac(key, writer.view());
}

/** Finds the key under which a proof is valid. Without keys, the empty key is used. */
export function findProvedKey(
  secrets: Secrets,
  keys: readonly Uint8Array[],
  side: 'dialer' | 'acceptor',
  transcript: Transcript & { readonly proof: Uint8Array },
): Uint8Array | undefined {
  const candidateKeys = keys.length === 0 ? [emptyBytes] : keys;
  // Try every key, so that timing does not reveal which one matches.
  const matches = candidateKeys.map((key) => secrets.isEqual(prove(secrets, key, side, transcript), transcript.proof));
  return candidateKeys[matches.indexOf(true)];
}

/** Length of a nonce in bytes. */
export const nonceBytes = 16;

function beginMessage(kind: HelloKind): ByteWriter {
  const writer = new ByteWriter(256);
  writer.u8(helloVersion);
  writer.u8(helloKinds.indexOf(kind));
  return writer;
}

function writeField(writer: ByteWriter, tag: number, value: Uint8Array): void {
  writer.u8(tag);
  writer.block(value);
}

function encodeU64(value: number): Uint8Array {
  const writer = new ByteWriter(8);
  writer.u64(value);
  return writer.take();
}

function readFields(reader: ByteReader): HelloMessage | undefined {
  const fields = new Map<number, Uint8Array>();
  const capabilities: string[] = [];
  while (reader.remaining > 0) {
    const tag = reader.u8();
    const value = reader.block(fieldBytesMax);
    if (!reader.ok) return undefined;
    // Tag 7, a capability, is the only field that may repeat.
    if (tag === 7 && capabilities.length < capabilitiesMax) capabilities.push(bytesToText(value));
    else fields.set(tag, value);
  }
  return toMessage(fields, capabilities);
}

function toMessage(fields: ReadonlyMap<number, Uint8Array>, capabilities: readonly string[]): HelloMessage {
  const get = (tag: number): Uint8Array => fields.get(tag) ?? emptyBytes;
  const readName = (tag: number): string => (get(tag).length > nodeNameBytesMax ? '' : bytesToText(get(tag)));
  return {
    name: readName(1),
    epoch: new ByteReader(get(2)).u64(),
    role: get(3)[0] === 0 ? 'peer' : 'guest',
    purpose: get(4)[0] === 0 ? 'link' : 'exchange',
    address: bytesToText(get(5)),
    wireMin: get(6)[0] ?? 0,
    wireMax: get(6)[1] ?? 0,
    capabilities,
    nonce: get(8).slice(),
    insists: fields.has(9),
    expectedName: readName(10),
    lastEpoch: fields.has(12) ? new ByteReader(get(12)).u64() : 0,
    dialerFirst: fields.has(13),
  };
}

/**
 * Version of the handshake format. It must never change, because two releases use the handshake to agree on a wire
 * version.
 */
const helloVersion = 1;
const helloKinds: readonly HelloKind[] = ['hello', 'challenge', 'proof', 'welcome', 'question'];
const proofBytes = 32;
const proofFieldBytes: number = proofBytes + 2;
const fieldBytesMax = 1024;
const capabilitiesMax = 64;

/** Prefix of the random name of a guest. */
export const guestNamePrefix = 'guest-';
