/**
 * The record in which the directory stores one device, with its binary format and its merge after a partition. Records
 * are divided into slots, and the node to which a slot is assigned is their owner. The node to which a device is
 * connected holds it, and reports that to the owner in a claim: a versioned statement of where the device is and in
 * which state. Versions and revisions follow the wall time in microseconds.
 */
import { BytePool } from '../../../base/byte-pool.ts';
import { sameBytes } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';
import { hashText } from '../../../base/hash.ts';
import { type Claim, isEndedByCluster, mergeClaims } from '../machine/presence.ts';
import type { Codec } from '../../../io/codec/api.ts';
import { plainByte } from '../../../io/codec/msgpack-forms.ts';
import type { RecordSide } from '../../../state/placement/api.ts';
import type { DeviceCommandOutcome, DeviceEntry, DeviceState } from '../api.ts';
import { mergeSyncs, type Sync } from '../desired/machine/device-sync.ts';
import type { DesiredSpec } from '../desired/machine/desired-spec.ts';
import { type Activity, mergeActivity, noActivity } from './activity.ts';
import { PackedValue, replaceValues } from './queued/packed-values.ts';

/** A command as it is sent to the node that holds its device. */
export interface OutgoingCommand {
  readonly name: string;
  readonly input: unknown;
  readonly wait: 'replied' | 'sent';
  readonly timeoutMs: number;
  /** Trace headers for the call to the device's node. They are never stored. */
  readonly trace?: Readonly<Record<string, string>>;
}

/** A command that is queued until its device is online. */
export interface QueuedCommand extends OutgoingCommand {
  readonly id: string;
  /** When the command was queued. */
  readonly keptMs: number;
  readonly untilMs: number;
  /** True if an owner has begun to send the command, so that no other owner may. */
  readonly isSending?: boolean;
  /** True if the command was cancelled during an attempt to send it. It is not tried again. */
  readonly isCancelled?: boolean;
}

/**
 * Everything that the cluster stores about one device. At the record's owner, the `input` and `output` of each command
 * may be a `PackedValue`, which is still encoded.
 */
export interface DeviceRecord {
  /** Increases with each change of the claim, the entry or the desired state. */
  readonly revision: number;
  /** The parent, labels, settings and secrets of the device. Missing if it was never registered, or was removed. */
  readonly entry?: DeviceEntry | undefined;
  /** The revision at which the entry was last changed or removed. */
  readonly entryRevision?: number | undefined;
  /** When a device of this name was last removed, in microseconds like versions. Retained when the name is reused. */
  readonly removed?: number | undefined;
  /** Where the device is or was last connected, and its state. */
  readonly claim?: Claim | undefined;
  /** Commands that are queued for the device, oldest first. */
  readonly kept?: readonly QueuedCommand[] | undefined;
  /** Outcomes of the most recent queued commands. */
  readonly ended?: readonly (readonly [id: string, outcome: DeviceCommandOutcome])[] | undefined;
  /** The desired values that target only this device. */
  readonly wish?: DesiredSpec | undefined;
  /** How far the device has reached its desired state. */
  readonly sync?: Sync | undefined;
  /**
   * The latest values and the log of the device (`Activity`). They stay encoded, because most readers of a record do
   * not need them.
   */
  readonly activity?: Uint8Array | undefined;
}

/** The record of an unknown device. */
export const noRecord: DeviceRecord = { revision: 0 };

/** Maximum number of command outcomes that are stored per device. */
export const storedOutcomesMax = 32;

/**
 * The fixed-size header of an encoded record. It lets a scan of a slot select and compare records without decoding
 * them.
 */
export interface RecordHeader {
  readonly hasQueuedCommands: boolean;
  readonly hasEntry: boolean;
  /** True if the cluster has ended the connection of the device. */
  readonly isAwaited: boolean;
  /** The state of the device. If undefined, the rest of the record must be decoded. */
  readonly state: DeviceState | undefined;
  /** The `hashHolder` of the node that holds the device, or 0 if none does. */
  readonly holderHash: number;
  /** A hash of the version of the claim (see `hashVersion`). */
  readonly claimVersionHash: number;
  /** A hash of the record's revision (see `hashVersion`), not the revision itself. */
  readonly revision: number;
  /** The time of the revision, in seconds since 1970. */
  readonly changedS: number;
}

/** The states by their code in the header. */
const states = [undefined, 'online', 'offline', 'silent', 'unknown'] as const;
const format = 1;
/**
 * The header has the format (1 byte), flags (1 byte: bit 0 `hasQueuedCommands`, bit 1 `hasEntry`, bits 2 to 4 the
 * state, bit 5 `isAwaited`), and then `holderHash`, `version`, `revision` and `changedS` with 4 bytes each.
 */
const headBytes = 18;
/**
 * A record up to this size is decoded completely. In a larger one, the inputs and outputs of commands stay encoded as
 * `PackedValue`.
 */
const eagerDecodeBytesMax = 8192;
/** MessagePack `nil`, the placeholder for a value that stays encoded. */
const nilBytes = Uint8Array.of(0xc0);

/** Hash that identifies one run of a node, by name and epoch. Never 0. */
export function hashHolder(node: string, epoch: number): number {
  return hashText(`${node} ${epoch}`) >>> 0 || 1;
}

/**
 * Hashes a device name with a version. Two nodes compare sums of these to check that they know the same versions of the
 * same devices.
 */
export function hashVersion(name: string, version: number): number {
  return hashText(name, version >>> 0) >>> 0;
}

/** Reads the header of a record that begins at `start`. */
export function readHeader(bytes: Uint8Array, start = 0): RecordHeader {
  const flags = bytes[start + 1] ?? 0;
  return {
    hasQueuedCommands: (flags & 1) > 0,
    hasEntry: (flags & 2) > 0,
    isAwaited: (flags & 32) > 0,
    state: readState(bytes, start),
    holderHash: readWord(bytes, start + 2),
    claimVersionHash: readWord(bytes, start + 6),
    revision: readWord(bytes, start + 10),
    changedS: readWord(bytes, start + 14),
  };
}

/** Reads only the `state` from the header of a record that begins at `start`. */
export function readState(block: Uint8Array, start: number): RecordHeader['state'] {
  return states[((block[start + 1] ?? 0) >> 2) & 7];
}

function readWord(bytes: Uint8Array, at: number): number {
  const low = ((bytes[at + 1] ?? 0) << 16) | ((bytes[at + 2] ?? 0) << 8) | (bytes[at + 3] ?? 0);
  return (bytes[at] ?? 0) * 2 ** 24 + low;
}

/**
 * Encodes and decodes records, and the messages between members. Members trust each other, so decoded values are not
 * validated.
 */
export class DirectoryWire {
  readonly #codec: Codec;
  readonly #zeroCopyCodec: Codec;
  /** Records share pooled buffers, because allocating a buffer during a garbage collection can cost V8 milliseconds. */
  readonly #pool = new BytePool();

  /** @param zeroCopyCodec - Decodes the format of `codec` without copying bytes. */
  constructor(codec: Codec, zeroCopyCodec: Codec) {
    this.#zeroCopyCodec = zeroCopyCodec;
    this.#codec = codec;
  }

  encode(value: unknown): Uint8Array {
    return this.#codec.encode(value);
  }

  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller knows what a member has encoded
  decode<T>(bytes: Uint8Array, codec?: Codec): T;
  decode(bytes: Uint8Array, codec: Codec = this.#codec): unknown {
    return codec.decode(bytes);
  }

  writeRecord(name: string, record: DeviceRecord): Uint8Array {
    const { claim, kept = [], entry, revision } = record;
    const body = this.#encodeRecord(record);
    const writer = this.#pool.begin(headBytes + body.length);
    writer.u8(format);
    writer.u8(
      (kept.length > 0 ? 1 : 0) +
        (entry === undefined ? 0 : 2) +
        4 * states.indexOf(claim?.state ?? (entry && 'unknown')) +
        (claim !== undefined && isEndedByCluster(claim) ? 32 : 0),
    );
    writer.u32(claim?.session === undefined ? 0 : hashHolder(claim.node, claim.epoch));
    writer.u32(hashVersion(name, claim?.version ?? 0));
    writer.u32(hashVersion(name, revision));
    writer.u32(Math.floor(revision / 1e6));
    writer.bytes(body);
    return this.#pool.end();
  }

  readRecord(bytes: Uint8Array | undefined): DeviceRecord {
    if (bytes === undefined) return noRecord;
    // Decode queued commands with copies, because their input goes to protocol code, which may mutate it.
    const codec = readHeader(bytes).hasQueuedCommands ? this.#codec : this.#zeroCopyCodec;
    if (bytes[0] === format) return withHeardMs(this.#decodeRecord(bytes.subarray(headBytes), codec));
    throw new ClusterError('incompatible', `a device record has format ${bytes[0]}: update this node`);
  }

  /** Returns the decoded value of a command's input or output, which may be a `PackedValue`. */
  unpack(value: unknown): unknown {
    return value instanceof PackedValue ? this.decode(value.toMessage()) : value;
  }

  #decodeRecord(body: Uint8Array, codec: Codec): DeviceRecord {
    // In a large record, the inputs and outputs of commands are cut out before decoding and stay encoded. That works
    // only for plain MessagePack, which the codec marks with `plainByte` as the first byte.
    if (body.length <= eagerDecodeBytesMax || body[0] !== plainByte) return this.decode(body, codec);
    const packed = new Map<string, PackedValue>();
    const bodyWithoutValues = replaceValues(body, (location, bytes) => {
      packed.set(location, new PackedValue(bytes));
      return nilBytes;
    });
    return mapCommandValues(this.decode(bodyWithoutValues, codec), (_nil, location) => packed.get(location));
  }

  #encodeRecord(record: DeviceRecord): Uint8Array {
    if ((record.kept ?? record.ended) === undefined) return this.encode(record);
    const packed = new Map<string, Uint8Array>();
    const bodyWithoutValues = this.encode(
      mapCommandValues(record, (value, location) =>
        value instanceof PackedValue ? void packed.set(location, value.bytes) : value,
      ),
    );
    if (packed.size === 0) return bodyWithoutValues;
    // If some value needs more than plain MessagePack, such as a `Map`, the codec uses another encoding for the whole
    // record. The values that are still encoded cannot be spliced into that, so decode them and encode everything
    // again.
    if (bodyWithoutValues[0] !== plainByte) return this.encode(mapCommandValues(record, (value) => this.unpack(value)));
    return replaceValues(bodyWithoutValues, (location, bytes) => packed.get(location) ?? bytes);
  }

  activityOf({ activity }: DeviceRecord): Activity {
    return activity === undefined ? noActivity : this.decode(activity);
  }

  /**
   * Merges the records from the sides of a partition. The later entry wins. The exception is a side whose owner started
   * without the earlier records (`isPartial`): it could not see the real entry, so its entry never replaces one from a
   * complete side. Calls `onConflict` if a different entry has lost.
   */
  merge(name: string, sides: readonly RecordSide[], onConflict?: () => void): Uint8Array {
    const all = sides.map(({ value, isPartial = false }) => ({ record: this.readRecord(value), isPartial }));
    const [winner, ...others] = all
      .filter(({ record }) => (record.entryRevision ?? record.entry) !== undefined)
      .toSorted(
        (left, right) =>
          Number(left.isPartial) - Number(right.isPartial) ||
          (right.record.entryRevision ?? 0) - (left.record.entryRevision ?? 0),
      )
      .map(({ record }) => record);
    const { entry, entryRevision } = winner ?? noRecord;
    if (others.some((other) => !sameBytes(this.encode([other.entry]), this.encode([entry])))) onConflict?.();
    const joined = all.map(({ record }) => record).reduce((one, other) => this.#join(one, other));
    const { wish: desired, ...otherFields } = joined;
    // Desired values are kept only if the device still has an entry.
    return this.writeRecord(name, { ...otherFields, entry, entryRevision, ...(entry && desired && { wish: desired }) });
  }

  #join(one: DeviceRecord, other: DeviceRecord): DeviceRecord {
    const removed = Math.max(one.removed ?? 0, other.removed ?? 0);
    return {
      revision: Math.max(one.revision, other.revision) + 1,
      ...(removed > 0 && { removed }),
      claim: mergeClaims(one.claim, other.claim),
      ...mergeCommands(one, other),
      ...mergeDesiredState(one, other, removed),
      activity: this.encode(mergeActivity(this.activityOf(other), this.activityOf(one))),
    };
  }
}

/** A stored claim can have `untilMs` without `heardMs`. Its version is then the time of the last message. */
function withHeardMs(record: DeviceRecord): DeviceRecord {
  const { claim } = record;
  if (claim?.untilMs === undefined || claim.heardMs !== undefined) return record;
  return { ...record, claim: { ...claim, heardMs: claim.version / 1000 } };
}

/**
 * Maps the input of each queued command, and the output of each finished one. `location` names the list and the index
 * of the value, such as `kept 0` or `ended 3`.
 */
export function mapCommandValues(
  record: DeviceRecord,
  change: (value: unknown, location: string) => unknown,
): DeviceRecord {
  const kept = record.kept?.map((one, at) => ({ ...one, input: change(one.input, `kept ${at}`) }));
  const ended = record.ended?.map(
    ([id, one], at) => [id, 'output' in one ? { ...one, output: change(one.output, `ended ${at}`) } : one] as const,
  );
  return { ...record, ...(kept && { kept }), ...(ended && { ended }) };
}

/** Merges the desired state. The later desired values win, unless the device was removed after they were set. */
function mergeDesiredState(
  one: DeviceRecord,
  other: DeviceRecord,
  removed: number,
): Pick<DeviceRecord, 'wish' | 'sync'> {
  const desired = (other.wish?.changedMs ?? 0) > (one.wish?.changedMs ?? 0) ? other.wish : one.wish;
  const sync = mergeSyncs(one.sync, other.sync);
  return { ...(desired && 1000 * desired.changedMs >= removed && { wish: desired }), ...(sync && { sync }) };
}

/**
 * Merges the queued and the finished commands. A success wins over a failure, and a command that one side has begun to
 * send stays marked, so that it is not sent again.
 */
function mergeCommands(one: DeviceRecord, other: DeviceRecord): Pick<DeviceRecord, 'kept' | 'ended'> {
  const ended = new Map(other.ended);
  for (const [id, outcome] of one.ended ?? []) {
    if (!ended.has(id) || outcome.status !== 'failed') ended.set(id, outcome);
  }
  const kept = new Map<string, QueuedCommand>();
  for (const command of [...(one.kept ?? []), ...(other.kept ?? [])]) {
    if (!ended.has(command.id) && kept.get(command.id)?.isSending !== true) kept.set(command.id, command);
  }
  return {
    kept: [...kept.values()].toSorted((a, b) => a.keptMs - b.keptMs),
    ended: [...ended].slice(-storedOutcomesMax),
  };
}
