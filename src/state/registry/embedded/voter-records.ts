/**
 * The disk format of a voter, which is a node that keeps the embedded registry by Raft. Its state is a log of records
 * whose `topic` is the record type. A checkpoint (`begin`, any number of `part`, `end`) holds the whole state, and
 * `vote`, `entry` and `commit` records change it. At startup, `VoterReplay` rebuilds the state from them.
 */
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { RaftSnapshot, StoredVote } from '../machine/raft/raft-effects.ts';
import { type RaftEntry, readEntry, readVoters, writeEntry, writeVoters } from '../machine/raft/raft-entry.ts';
import { voterIdBytesMax } from '../machine/raft/raft-message.ts';
import { readList, writeList } from '../machine/key-format.ts';
import type { LogRecord } from '../../../io/storage/log.ts';

/** The persistent state of a voter. */
export interface VoterData {
  readonly id: string;
  /** Id of the registry, which is the id of the voter that bootstrapped it. It is empty until this voter joins one. */
  group: string;
  vote: StoredVote;
  readonly snapshot: RaftSnapshot | undefined;
  /** The entries after the snapshot. */
  readonly entries: RaftEntry[];
  /** An index that is known to be committed. */
  commit: number;
}

const formatVersion = 1;
const chunkBytes = 0x10_0000;

/** Encodes the term and the vote as one record, so that a crash never separates them. */
export function voteRecord(data: Pick<VoterData, 'group' | 'vote'>): LogRecord {
  return record('vote', 64, (writer) => writeVote(writer, data));
}

/** Encodes a log entry. On replay it replaces the entry at `index` and all later ones. */
export function entryRecord(index: number, entry: RaftEntry): LogRecord {
  return record('entry', entry.data.length + 32, (writer) => {
    writer.varint(index);
    writeEntry(writer, entry);
  });
}

/** Encodes the commit index, which lets a restarted voter serve stale reads without a majority. */
export function commitRecord(index: number): LogRecord {
  return record('commit', 8, (writer) => writer.varint(index));
}

/** Encodes the whole state as a checkpoint. It supersedes all earlier records once its last record is stored. */
export function checkpointRecords(data: VoterData): readonly LogRecord[] {
  const writer = new ByteWriter((data.snapshot?.data.length ?? 0) + 1024);
  writer.text(data.id);
  writeVote(writer, data);
  writer.varint(data.commit);
  writeList(writer, data.snapshot === undefined ? [] : [data.snapshot], (snapshot) => {
    writer.varint(snapshot.index);
    writer.varint(snapshot.term);
    writeVoters(writer, snapshot.voters);
    writer.block(snapshot.data);
  });
  writeList(writer, data.entries, (entry) => writeEntry(writer, entry));
  const records: LogRecord[] = [{ topic: 'begin', value: Uint8Array.of(formatVersion) }];
  for (let at = 0; at < writer.length; at += chunkBytes) {
    const topic = at + chunkBytes < writer.length ? 'part' : 'end';
    records.push({ topic, value: writer.view().subarray(at, at + chunkBytes) });
  }
  return records;
}

/** Rebuilds the state of a voter from its records. */
export class VoterReplay {
  /** The state so far, or `undefined` before the first complete checkpoint. */
  data: VoterData | undefined;
  #checkpoint: ByteWriter | undefined;
  #hasGap = false;

  /** Notes that records are missing. Later records depend on them, so they are ignored until the next checkpoint. */
  noteGap(): void {
    this.#hasGap = true;
    this.#checkpoint = undefined;
  }

  /** Applies the next record. Throws `damaged` or `incompatible`. */
  apply({ topic, value }: LogRecord): void {
    if (topic === 'begin') {
      if (value[0] !== formatVersion) {
        throw new ClusterError('incompatible', `the data of the registry has format ${value[0]}; use a newer release`);
      }
      this.#checkpoint = new ByteWriter();
    } else if (topic === 'part' || topic === 'end') {
      this.#checkpoint?.bytes(value);
      if (topic === 'part' || this.#checkpoint === undefined) return;
      this.data = readCheckpoint(new ByteReader(this.#checkpoint.take()));
      this.#checkpoint = undefined;
      this.#hasGap = false;
    } else if (this.data !== undefined && !this.#hasGap) {
      applyRecord(this.data, topic, new ByteReader(new Uint8Array(value)));
    }
  }
}

function record(topic: string, capacityBytes: number, write: (writer: ByteWriter) => void): LogRecord {
  const writer = new ByteWriter(capacityBytes);
  write(writer);
  return { topic, value: writer.view() };
}

function writeVote(writer: ByteWriter, { group, vote }: Pick<VoterData, 'group' | 'vote'>): void {
  writer.text(group);
  writer.varint(vote.term);
  writer.text(vote.vote);
}

function readVote(reader: ByteReader): Pick<VoterData, 'group' | 'vote'> {
  return { group: reader.text(voterIdBytesMax), vote: { term: reader.varint(), vote: reader.text(voterIdBytesMax) } };
}

function readCheckpoint(reader: ByteReader): VoterData {
  const head = { id: reader.text(voterIdBytesMax), ...readVote(reader), commit: reader.varint() };
  const [snapshot] = readList(reader, () => ({
    index: reader.varint(),
    term: reader.varint(),
    voters: readVoters(reader),
    data: reader.block(reader.remaining),
  }));
  const entries = readList(reader, () => readEntry(reader) ?? throwCorrupt('end'));
  return reader.ok ? { ...head, snapshot, entries } : throwCorrupt('end');
}

function applyRecord(data: VoterData, topic: string, reader: ByteReader): void {
  if (topic === 'vote') Object.assign(data, readVote(reader));
  else if (topic === 'commit') data.commit = reader.varint();
  else {
    const offset = reader.varint() - (data.snapshot?.index ?? 0) - 1;
    if (topic !== 'entry' || offset < 0 || offset > data.entries.length) throwCorrupt(topic);
    data.entries.length = offset;
    data.entries.push(readEntry(reader) ?? throwCorrupt(topic));
  }
  if (!reader.ok) throwCorrupt(topic);
}

function throwCorrupt(topic: string): never {
  throw new ClusterError('damaged', `a record '${topic}' of the registry cannot be read`);
}
