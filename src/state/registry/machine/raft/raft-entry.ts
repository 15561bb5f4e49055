import { ByteReader, ByteWriter } from '../../../../base/bytes.ts';

/** A voting member. Its id is created together with its data, so a voter that has lost its disk is a new voter. */
export interface Voter {
  readonly id: string;
  /** The voter's `host:port`. */
  readonly address: string;
}

/**
 * One entry of the Raft log:
 * - `command`: input for the replicated state.
 * - `empty`: the first entry of each leader.
 * - `voters`: a new voter list, which takes effect as soon as it is in the log.
 */
export interface RaftEntry {
  readonly term: number;
  readonly kind: 'command' | 'empty' | 'voters';
  readonly data: Uint8Array;
}

/** Maximum number of voters. More would slow down every write without adding safety. */
export const votersMax = 9;
/** Maximum size of the data of one entry. */
export const entryBytesMax = 0x0080_0000;
const addressBytesMax = 300;
const idBytesMax = 64;

const kinds = ['command', 'empty', 'voters'] as const;

/** Writes an entry in the format used both on disk and on the wire. */
export function writeEntry(writer: ByteWriter, entry: RaftEntry): void {
  writer.u8(kinds.indexOf(entry.kind));
  writer.varint(entry.term);
  writer.block(entry.data);
}

/** Reads an entry. Returns `undefined` if its kind is unknown. */
export function readEntry(reader: ByteReader): RaftEntry | undefined {
  const kind = kinds[reader.u8()];
  const term = reader.varint();
  const data = reader.block(entryBytesMax);
  return kind === undefined ? undefined : { term, kind, data };
}

export function writeVoters(writer: ByteWriter, voters: readonly Voter[]): void {
  writer.u8(voters.length);
  for (const { id, address } of voters) {
    writer.text(id);
    writer.text(address);
  }
}

export function readVoters(reader: ByteReader): readonly Voter[] {
  const count = reader.u8();
  if (count > votersMax) reader.fail();
  const voters: Voter[] = [];
  while (voters.length < count && reader.ok) {
    voters.push({ id: reader.text(idBytesMax), address: reader.text(addressBytesMax) });
  }
  return voters;
}

/** Encodes the data of a `voters` entry. */
export function votersToBytes(voters: readonly Voter[]): Uint8Array {
  const writer = new ByteWriter();
  writeVoters(writer, voters);
  return writer.take();
}

/** Decodes the data of a `voters` entry. Returns `undefined` if it is malformed. */
export function findVoters(data: Uint8Array): readonly Voter[] | undefined {
  const reader = new ByteReader(data);
  const voters = readVoters(reader);
  return reader.ok && reader.remaining === 0 ? voters : undefined;
}
