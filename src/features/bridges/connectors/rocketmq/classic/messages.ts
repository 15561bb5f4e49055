/**
 * The message formats of RocketMQ's remoting protocol. Encodes messages as a producer sends them, and decodes them as a
 * broker stores them.
 */
import zlib from 'node:zlib';
import { ByteReader, ByteWriter } from '../../../../../base/bytes.ts';
import { ClusterError, errorText } from '../../../../../base/errors.ts';
import { bytesToText, textToBytes } from '../../../../../base/text.ts';
import { frameBytesMax, malformed } from './frames.ts';
import { readLz4Frame } from '../../lz4-frame.ts';

/** An encoded outgoing message. */
export interface EncodedBody {
  readonly body: Uint8Array;
  readonly properties: Uint8Array;
}

/** A message that was pulled from a queue. */
export interface PulledMessage {
  readonly offset: number;
  readonly systemFlag: number;
  readonly body: Uint8Array;
  readonly properties: ReadonlyMap<string, string>;
  /** The reason why `body` could not be unpacked. It is then still as the broker stores it. */
  readonly unreadable?: string;
}

/** Maximum size of the properties. A broker accepts 32,767 bytes, but adds properties of its own. */
const propertiesBytesMax = 32_000;
/**
 * Maximum size of a body. It leaves space in the frame for the properties, which JSON escaping can make six times as
 * long.
 */
export const bodyBytesMax: number = frameBytesMax - 256 * 1024;
/** Size of a message in a batch, without its body and properties. */
const itemBytes = 22;

const nameTerminator = '\u0001';
const valueTerminator = '\u0002';

/** Properties that control a broker, or that a broker adds. */
const systemNames = new Set(
  `KEYS TAGS WAIT DELAY UNIQ_KEY CLUSTER RETRY_TOPIC REAL_TOPIC REAL_QID TRAN_MSG PGROUP MIN_OFFSET MAX_OFFSET BUYER_ID ORIGIN_MESSAGE_ID
  TRANSFER_FLAG CORRECTION_FLAG MQ2_FLAG RECONSUME_TIME MAX_RECONSUME_TIMES CONSUME_START_TIME MSG_REGION MSG_TYPE TRACE_ON EXTEND_UNIQ_INFO
  DUP_INFO INSTANCE_ID CORRELATION_ID REPLY_TO_CLIENT TTL ARRIVE_TIME PUSH_REPLY_TIME POP_CK POP_CK_OFFSET 1ST_POP_TIME BORN_TIMESTAMP
  TRAN_PREPARED_QUEUE_OFFSET TRANSACTION_CHECK_TIMES DLQ_ORIGIN_TOPIC DLQ_ORIGIN_MESSAGE_ID
  __SHARDINGKEY __BORNHOST __CRC32# __transactionId__`.split(/\s+/),
);

/** Whether a property belongs to RocketMQ, and not to the application. */
export function isSystemProperty(name: string): boolean {
  return systemNames.has(name) || /^(?:TIMER_|INNER_|__RMQ\.)/.test(name);
}

/** Encodes properties. Omits empty values, which a broker would drop. Throws `invalid-value`. */
export function propertiesToBytes(properties: Iterable<readonly [string, string]>): Uint8Array {
  let text = '';
  for (const [name, value] of properties) {
    if (name === '' || hasSeparator(name) || hasSeparator(value)) {
      const shown = JSON.stringify(name.slice(0, 60));
      throw new ClusterError(
        'invalid-value',
        `the property ${shown} has no name, or the byte 1 or 2, which RocketMQ cannot store`,
      );
    }
    if (value !== '') text += name + nameTerminator + value + valueTerminator;
  }
  const bytes = textToBytes(text);
  if (bytes.length <= propertiesBytesMax) return bytes;
  throw new ClusterError('invalid-value', `RocketMQ takes at most ${propertiesBytesMax} bytes of key, tag and headers`);
}

function hasSeparator(text: string): boolean {
  return text.includes(nameTerminator) || text.includes(valueTerminator);
}

function readProperties(bytes: Uint8Array): Map<string, string> {
  const properties = new Map<string, string>();
  for (const pair of bytesToText(bytes).split(valueTerminator)) {
    const at = pair.indexOf(nameTerminator);
    if (at > 0) properties.set(pair.slice(0, at), pair.slice(at + 1));
  }
  return properties;
}

/** Encodes the body of a request with several messages. */
export function batchToBytes(messages: readonly EncodedBody[]): Uint8Array {
  const writer = new ByteWriter(messages.reduce((sum, message) => sum + sizeOf(message), 0));
  for (const message of messages) {
    writer.u32(sizeOf(message));
    // Write zeros for the magic number and the checksum, which the broker sets, and for the application flag.
    for (let field = 0; field < 3; field += 1) writer.u32(0);
    writer.u32(message.body.length);
    writer.bytes(message.body);
    writer.u16(message.properties.length);
    writer.bytes(message.properties);
  }
  return writer.view();
}

/** Returns the size of a message in a batch. */
export function sizeOf({ body, properties }: EncodedBody): number {
  return itemBytes + body.length + properties.length;
}

const shortTopicMagic = 0xda_a3_20_a7;
const longTopicMagic = 0xda_a3_20_ab;
const compressedFlag = 0x01;
const ipv6ProducerFlag = 0x10;
const ipv6BrokerFlag = 0x20;
const batchFlag = 0x40;

/** Parses the response to a pull. Bodies are neither copied nor unpacked. Throws `protocol`. */
export function readPulledMessages(bytes: Uint8Array): PulledMessage[] {
  const all = new ByteReader(bytes);
  const messages: PulledMessage[] = [];
  while (all.remaining > 0) {
    // Each message begins with its total size, which includes those four bytes.
    const reader = new ByteReader(all.bytes(Math.max(0, all.u32() - 4)));
    const magic = reader.u32();
    // Skip the checksum, the queue id and the application flag.
    reader.skip(12);
    const offset = reader.u64();
    // Skip the position in the commit log.
    reader.skip(8);
    const systemFlag = reader.u32();
    // Skip the time and address of the producer and of the broker, the number of retries, and the transaction.
    reader.skip(44 + ((systemFlag & ipv6ProducerFlag) === 0 ? 0 : 12) + ((systemFlag & ipv6BrokerFlag) === 0 ? 0 : 12));
    const body = reader.bytes(reader.u32());
    reader.skip(magic === longTopicMagic ? reader.u16() : reader.u8());
    const properties = readProperties(reader.bytes(reader.u16()));
    if (!reader.ok || (magic !== shortTopicMagic && magic !== longTopicMagic)) throw malformed('message');
    messages.push({ offset, systemFlag, body, properties });
  }
  return messages;
}

type Inflate = (bytes: Uint8Array, limit: { maxOutputLength: number }) => Uint8Array;

/** The decompressors, indexed by their number in the system flag. Producers before 4.9.4 write 0. */
const codecs: readonly Inflate[] = [
  zlib.inflateSync,
  (bytes, { maxOutputLength }) => readLz4Frame(bytes, maxOutputLength),
  zlib.zstdDecompressSync,
  zlib.inflateSync,
];

/**
 * Unpacks a compressed body, and a batch that is stored as one message. A corrupt or oversized message is returned as
 * `unreadable`.
 */
export function unpack(message: PulledMessage): PulledMessage[] {
  const { systemFlag } = message;
  const codec = (systemFlag >> 8) & 7;
  const inflate = (systemFlag & compressedFlag) === 0 ? (bytes: Uint8Array) => bytes : codecs[codec];
  try {
    if (inflate === undefined) throw new RangeError(`the compression ${codec} is not known`);
    const body = inflate(message.body, { maxOutputLength: frameBytesMax });
    return (systemFlag & batchFlag) === 0 ? [{ ...message, body }] : readBatch(body, message.offset);
  } catch (error) {
    return [{ ...message, unreadable: `its body cannot be unpacked: ${errorText(error)}` }];
  }
}

function readBatch(bytes: Uint8Array, firstOffset: number): PulledMessage[] {
  const reader = new ByteReader(bytes);
  const messages: PulledMessage[] = [];
  while (reader.remaining > 0) {
    // Skip the size, the magic number, the checksum and the application flag.
    reader.skip(16);
    const body = reader.bytes(reader.u32());
    const properties = readProperties(reader.bytes(reader.u16()));
    if (!reader.ok) throw new RangeError('the batch is cut');
    messages.push({ offset: firstOffset + messages.length, systemFlag: 0, body, properties });
  }
  return messages;
}
