/**
 * The format in which a job's stream stores the changes to its queue. Each record of the stream is one journal entry. A
 * run (one piece of work) is stored in two parts. Its head is the scheduling metadata, which is written at every
 * change. Its body is the JSON with the input or the result, and a head refers to an unchanged body by the sequence of
 * the entry that contains it.
 */
import { ClusterError, readField } from '../../../base/errors.ts';
import type { JobListState } from '../job-states.ts';
import type { Claim, RunHead } from './job-queue.ts';
import type { RecentClaims, ScheduleRecord } from './run-records.ts';

const format = 1;

/** The state of a job apart from its runs. Each entry contains all of it. */
export interface QueueState {
  /**
   * The counter from which runs get their `version` and their `order` (position in the queue). This is its last value.
   */
  version: number;
  schedule?: ScheduleRecord | undefined;
  /** The recently started attempts, for the rate limit. */
  claims: RecentClaims;
  /**
   * Set once the ended runs have been imported from the registry, where a job stores its runs until it moves to a
   * stream. The value identifies that move: it is the revision of the registry key `moved`.
   */
  imported?: number;
  /** True if the registry may still have ended runs that were imported. */
  hasLeftovers?: boolean;
}

/** One record of the stream: changes that are stored atomically. */
export interface JournalEntry {
  readonly state: QueueState;
  /** New heads and the keys of deleted runs, in the order of the changes. */
  readonly rows: readonly (RunHead | string)[];
  /**
   * Clients send changes in batches, each with an id. This lists the batches that have changes in this entry, with the
   * indexes of those changes in their batch. From it, a new leader recognizes the changes of a retried batch that are
   * already applied.
   */
  readonly batches: readonly (readonly [id: string, indexes: readonly number[]])[];
}

/** A serialized head. Its last item, at index 10, is the sequence of the entry that contains the body. */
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

/** Serializes an entry as one line of JSON, followed by one line for each body that no earlier entry contains. */
export function entryToText(entry: JournalEntry, sequence: number): string {
  const bodies: string[] = [];
  const rows = entry.rows.map((row): Row | string => {
    if (typeof row === 'string') return row;
    const { key, state, version, order, priority, atMs, attempt, losses, claim, size, body } = row;
    // In JSON, a line break can only be white space, so it is safe to replace.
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

/**
 * Parses the entry that is stored at `sequence` in the stream. The `body` of each returned head is not the JSON, but
 * the sequence of the entry that contains it.
 *
 * Each entry records the sequence at which its writer expected it to be stored. If that differs, its references to
 * bodies would be wrong, and the result is `undefined`. Throws `incompatible`.
 */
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

/** The bodies that an entry contains, by key. If a key has several, the last one wins. Throws `incompatible`. */
export function readBodies(text: string): ReadonlyMap<string, string> {
  const { rows, sequence } = readHeader(text);
  const lines = text.split('\n');
  const rowsWithBody = rows.filter((row) => typeof row !== 'string').filter((row) => row[10] === sequence);
  return new Map(rowsWithBody.map(([key], index) => [key, lines[index + 1] ?? '']));
}

/** Like `readBodies`, for an entry that is still in memory. */
export function listBodies({ rows }: JournalEntry): ReadonlyMap<string, string> {
  const bodies = new Map<string, string>();
  for (const row of rows) if (typeof row !== 'string' && typeof row.body === 'string') bodies.set(row.key, row.body);
  return bodies;
}

function readHeader(text: string): Header {
  const [line = ''] = text.split('\n', 1);
  const header: unknown = line.startsWith('{"format":') ? JSON.parse(line) : undefined;
  if (isHeader(header)) return header;
  throw new ClusterError('incompatible', 'the stream of a job has a record of an unknown format: upgrade this node');
}

/** Checks only the format, because only leaders write entries and the log has checksums. */
function isHeader(value: unknown): value is Header {
  return readField(value, 'format') === format;
}
