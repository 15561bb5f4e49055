import { ByteReader, ByteWriter } from '../../../base/bytes.js';
import { ClusterError } from '../../../base/errors.js';
import type { RaftSnapshot, StoredVote } from '../machine/raft/raft-effects.js';
import { type RaftEntry, readEntry, readVoters, writeEntry, writeVoters } from '../machine/raft/raft-entry.js';
import { voterIdBytesMax } from '../machine/raft/raft-message.js';
import { readList, writeList } from '../machine/key-format.js';
import type { LogRecord } from '../../../io/storage/log.js';

/** Everything that a voter stores. */
export interface VoterData {
  readonly id: string;
  group: string;
  vote: StoredVote;
  readonly snapshot: RaftSnapshot | undefined;
  /** The entries behind the snapshot. */
  readonly entries: RaftEntry[];
  /** An index that is known to be committed. */
  commit: number;
}

const formatVersion = 1;
const partBytes = 0x10_0000;

/** Term and vote are one record, so a crash never separates them. */
export function voteRecord(data: Pick<VoterData, 'group' | 'vote'>): LogRecord {
  return record('vote', 64, (writer) => writeVote(writer, data));
}

/** It replaces the entry of this index and all behind it. */
export function entryRecord(index: number, entry: RaftEntry): LogRecord {
  return record('entry', entry.data.length + 32, (writer) => {
    writer.varint(index);
    writeEntry(writer, entry);
  });
}

/** It lets a voter answer stale reads after a restart without a majority. */
export function commitRecord(index: number): LogRecord {
  return record('commit', 8, (writer) => writer.varint(index));
}

/** A checkpoint replaces all earlier records, as soon as its last record is there. */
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
  for (let at = 0; at < writer.length; at += partBytes) {
    const topic = at + partBytes < writer.length ? 'part' : 'end';
    records.push({ topic, value: writer.view().subarray(at, at + partBytes) });
  }
  return records;
}

/** Builds the data of a voter from its records. */
export class VoterReplay {
  /** `undefined` before the first whole checkpoint. */
  data: VoterData | undefined;
  #checkpoint: ByteWriter | undefined;
  #hasGap = false;

  /** Records are missing. Later ones build on them, so only a checkpoint can follow. */
  gap(): void {
    this.#hasGap = true;
    this.#checkpoint = undefined;
  }

  /** Throws `damaged` or `incompatible`. */
  take({ topic, value }: LogRecord): void {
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
      change(this.data, topic, new ByteReader(new Uint8Array(value)));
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
  const entries = readList(reader, () => readEntry(reader) ?? refuse('end'));
  return reader.ok ? { ...head, snapshot, entries } : refuse('end');
}

function change(data: VoterData, topic: string, reader: ByteReader): void {
  if (topic === 'vote') Object.assign(data, readVote(reader));
  else if (topic === 'commit') data.commit = reader.varint();
  else {
    const place = reader.varint() - (data.snapshot?.index ?? 0) - 1;
    if (topic !== 'entry' || place < 0 || place > data.entries.length) refuse(topic);
    data.entries.length = place;
    data.entries.push(readEntry(reader) ?? refuse(topic));
  }
  if (!reader.ok) refuse(topic);
}

function refuse(topic: string): never {
  throw new ClusterError('damaged', `a record '${topic}' of the registry cannot be read`);
}
