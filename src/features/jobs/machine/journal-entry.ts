/** The records of the stream of a job; see docs/reference/formats.md. */
import { ClusterError, readField } from '../../../base/errors.js';
import type { JobListState } from '../job-states.js';
import type { Claim, RunHead } from './job-queue.js';
import type { RecentClaims, ScheduleRecord } from './run-records.js';

const format = 1;

/** What a job has beside its runs. Each entry has all of it. */
export interface QueueState {
  /** The highest version or order so far. */
  version: number;
  schedule?: ScheduleRecord | undefined;
  claims: RecentClaims;
  /** The revision of the mark `moved` whose runs were taken from the registry. */
  imported?: number;
  /** The registry may still have ended runs. */
  hasLeftovers?: boolean;
}

/** Changes that are stored together or not at all. */
export interface JournalEntry {
  readonly state: QueueState;
  /** New heads, and the keys of deleted runs, in their order. */
  readonly rows: readonly (RunHead | string)[];
  /** The ids of batches, each with the indexes of its changes that are in this entry. */
  readonly batches: readonly (readonly [id: string, indexes: readonly number[]])[];
}

type Row = readonly [
  key: string,
  state: JobListState,
  version: number,
  order: number,
  priority: number,
  atMs: number | null | undefined,
  attempt: number,
  losses: number,
  claim: Claim | null | undefined,
  size: number,
  sequence: number,
];

interface Header extends Omit<JournalEntry, 'rows'> {
  readonly sequence: number;
  readonly rows: readonly (Row | string)[];
}

/** One line of JSON, and then a line for each body that no earlier entry has. */
export function entryToText(entry: JournalEntry, sequence: number): string {
  const bodies: string[] = [];
  const rows = entry.rows.map((row): Row | string => {
    if (typeof row === 'string') return row;
    const { key, state, version, order, priority, atMs, attempt, losses, claim, size, body } = row;
    // In JSON, a line break can only be white space.
    if (typeof body === 'string') bodies.push(body.replaceAll('\n', ' '));
    return [
      key,
      state,
      version,
      order,
      priority,
      atMs,
      attempt,
      losses,
      claim,
      size,
      typeof body === 'string' ? sequence : body,
    ];
  });
  return [JSON.stringify({ format, sequence, ...entry, rows }), ...bodies].join('\n');
}

/** The heads have sequences as their bodies. `undefined` for an entry that was written for another sequence. Throws `incompatible`. */
export function findEntry(text: string, sequence: number): JournalEntry | undefined {
  const header = readHeader(text);
  if (header.sequence !== sequence) return undefined;
  const rows = header.rows.map((row): RunHead | string => {
    if (typeof row === 'string') return row;
    const [key, state, version, order, priority, atMs, attempt, losses, claim, size, body] = row;
    return {
      key,
      state,
      version,
      order,
      priority,
      atMs: atMs ?? undefined,
      attempt,
      losses,
      claim: claim ?? undefined,
      size,
      body,
    };
  });
  return { state: header.state, batches: header.batches, rows };
}

/** The last body of each key in an entry. Throws `incompatible`. */
export function readBodies(text: string): ReadonlyMap<string, string> {
  const { rows, sequence } = readHeader(text);
  const lines = text.split('\n');
  const own = rows.filter((row) => typeof row !== 'string').filter((row) => row[10] === sequence);
  return new Map(own.map(([key], index) => [key, lines[index + 1] ?? '']));
}

function readHeader(text: string): Header {
  const [line = ''] = text.split('\n', 1);
  const header: unknown = line.startsWith('{"format":') ? JSON.parse(line) : undefined;
  if (isHeader(header)) return header;
  throw new ClusterError('incompatible', 'the stream of a job has a record of an unknown format: upgrade this node');
}

/** Only leaders write entries, and the log has checksums. */
function isHeader(value: unknown): value is Header {
  return readField(value, 'format') === format;
}
