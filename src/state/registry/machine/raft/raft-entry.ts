import { ByteReader, ByteWriter } from '../../../../base/bytes.js';

/** One voter. Its id is made with its data, so a voter that lost its disk is a new one. */
export interface Voter {
  readonly id: string;
  /** Where it can be reached: `host:port`. */
  readonly address: string;
}

/**
 * One entry of the log. `command`: for the state that is built on the log. `empty`: the first one of each leader. `voters`: who votes from here
 * on; it counts as soon as it is in the log.
 */
export interface RaftEntry {
  readonly term: number;
  readonly kind: 'command' | 'empty' | 'voters';
  readonly data: Uint8Array;
}

/** Largest number of voters. More make every write slower and nothing safer. */
export const votersMax = 9;
/** Largest data of one entry. */
export const entryBytesMax = 0x0080_0000;
const addressBytesMax = 300;
const idBytesMax = 64;

const kinds = ['command', 'empty', 'voters'] as const;

/** Writes an entry as it is stored and sent. */
export function writeEntry(writer: ByteWriter, entry: RaftEntry): void {
  writer.u8(kinds.indexOf(entry.kind));
  writer.varint(entry.term);
  writer.block(entry.data);
}

/** Reads an entry; `undefined` when its kind is unknown. */
export function readEntry(reader: ByteReader): RaftEntry | undefined {
  const kind = kinds[reader.u8()];
  const term = reader.varint();
  const data = reader.block(entryBytesMax);
  return kind === undefined ? undefined : { term, kind, data };
}

/** Writes a list of voters. */
export function writeVoters(writer: ByteWriter, voters: readonly Voter[]): void {
  writer.u8(voters.length);
  for (const { id, address } of voters) {
    writer.text(id);
    writer.text(address);
  }
}

/** Reads a list of voters. */
export function readVoters(reader: ByteReader): readonly Voter[] {
  const count = reader.u8();
  if (count > votersMax) reader.fail();
  const voters: Voter[] = [];
  while (voters.length < count && reader.ok) {
    voters.push({ id: reader.text(idBytesMax), address: reader.text(addressBytesMax) });
  }
  return voters;
}

/** The data of an entry that names the voters. */
export function votersToBytes(voters: readonly Voter[]): Uint8Array {
  const writer = new ByteWriter();
  writeVoters(writer, voters);
  return writer.take();
}

/** Reads the data of an entry that names the voters; `undefined` when it is malformed. */
export function findVoters(data: Uint8Array): readonly Voter[] | undefined {
  const reader = new ByteReader(data);
  const voters = readVoters(reader);
  return reader.ok && reader.remaining === 0 ? voters : undefined;
}
