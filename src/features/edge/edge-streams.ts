import { bytesToText, textToBytes } from '../../core/text.js';
import type { Unlisten } from '../../core/listeners.js';
import type { EdgeMemory, EdgeStreams, SentStreamState } from './edge-agent.js';
import type { OfferedStream } from './hub-connection.js';
import type { EdgeReader, EdgeStream } from './upstream.js';
import {
  type Chunk,
  chunkToBytes,
  type LocalStreams,
  LogSource,
  type NodeStreams,
} from '../../state/streams/api/engine.js';
import type { Log, LogHold } from '../../io/storage/log.js';
import type { StateTable } from '../../io/storage/state-store.js';
import type { SourcePaths } from './source-paths.js';

/** What the streams of an edge need. */
export interface OwnStreamsParts {
  readonly streams: NodeStreams;
  readonly local: LocalStreams;
  readonly holds: FirstHolds;
  readonly paths: SourcePaths;
}

/** Lets the transfer to a hub read the streams that live on this node. */
export class OwnStreams implements EdgeStreams {
  readonly #streams: NodeStreams;
  readonly #local: LocalStreams;
  readonly #holds: FirstHolds;
  readonly #paths: SourcePaths;

  constructor({ streams, local, holds, paths }: OwnStreamsParts) {
    this.#streams = streams;
    this.#local = local;
    this.#holds = holds;
    this.#paths = paths;
  }

  async offered(): Promise<readonly OfferedStream[]> {
    const offered: OfferedStream[] = [];
    for (const stream of Array.from(this.#local.names())) {
      const from = await this.#paths.fromHub(stream);
      const log = this.#local.findLog(stream)?.id;
      if (log !== undefined) offered.push(from.length === 0 ? { stream, log } : { stream, log, from });
    }
    return offered;
  }

  find(name: string): EdgeStream | undefined {
    const definition = this.#local.definitionOf(name);
    if (definition === undefined) return undefined;
    const isSynced = (definition.sync ?? 'always') === 'always';
    return new SentStream({ name, log: this.#local.logOf(name), isSynced, onSent: () => this.#local.sent(name) });
  }

  undecided(): readonly string[] {
    return [...this.#local.names()].filter((name) => this.#holds.has(this.#local.logOf(name).id));
  }

  answered(offered: readonly OfferedStream[]): void {
    for (const { stream, log } of offered) if (this.#holds.release(log)) this.#local.sent(stream);
  }

  listen(see: () => void): Unlisten {
    return this.#streams.listen(see);
  }
}

/** What the transfer of one stream reads. */
interface SentStreamParts {
  readonly name: string;
  readonly log: Log;
  /** Readers of the log see only records that survive a power failure. */
  readonly isSynced: boolean;
  /** The hub has stored more. */
  readonly onSent: () => void;
}

/** When a record was appended, by the wall clock. */
interface SentStreamTime {
  readonly sequence: number;
  readonly timeMs: number;
}

class SentStream implements EdgeStream {
  readonly log: string;
  readonly #parts: SentStreamParts;
  readonly #log: Log;
  #hold: LogHold | undefined;
  #known: SentStreamTime | undefined;

  constructor(parts: SentStreamParts) {
    this.log = parts.log.id;
    this.#parts = parts;
    this.#log = parts.log;
  }

  get first(): number {
    return this.#log.first;
  }

  get next(): number {
    return this.#log.next;
  }

  bytesFrom(sequence: number): number {
    return this.#log.bytesFrom(sequence);
  }

  async timeOf(sequence: number): Promise<number | undefined> {
    if (this.#known?.sequence !== sequence) this.#known = await findFirstTime(this.#log, sequence);
    return this.#known?.timeMs;
  }

  keepFrom(sequence: number | undefined): void {
    if (sequence === undefined) {
      this.#hold?.release();
      this.#hold = undefined;
    } else if (this.#hold === undefined) this.#hold = this.#log.hold(Math.max(sequence, this.#log.first));
    else this.#hold.move(sequence);
    this.#parts.onSent();
  }

  read(from: number, topics: readonly string[] | undefined): EdgeReader {
    const start = { kind: 'sequence', sequence: from } as const;
    const { name, isSynced } = this.#parts;
    const request = { stream: name, from: start, patterns: topics, untilNow: false, tellsProgress: true };
    const source = new LogSource(this.#log, request, { syncs: !isSynced });
    return {
      next: async () => {
        const chunk = await source.next();
        if (chunk === undefined) return undefined;
        return { bytes: chunkToBytes(chunk), next: chunk.next, lost: countLost(chunk) };
      },
      close: () => source.close(),
    };
  }
}

/** Records that a reader does not get because they are not there any more. */
function countLost({ batches }: Chunk): number {
  return batches.reduce((sum, batch) => sum + (batch.kind === 'gap' ? batch.next - batch.first : 0), 0);
}

/** When the first record from a sequence on was appended; `undefined` when there is none yet that can be read. */
async function findFirstTime(log: Log, sequence: number): Promise<SentStreamTime | undefined> {
  const reader = log.read(Math.max(sequence, log.first));
  try {
    while (reader.position < log.end) {
      const batches = await reader.next(1);
      if (batches.length === 0) return undefined;
      for (const batch of batches) if (batch.kind === 'records') return { sequence, timeMs: batch.timeMs };
    }
    return undefined;
  } finally {
    reader.close();
  }
}

/**
 * Keeps what the hub may still need, from the opening of a stream until the hub has said what it collects. Then the transfers hold what they
 * need, and the rest may go.
 */
export class FirstHolds {
  readonly #plan: StoredPlan;
  readonly #holds = new Map<string, LogHold>();

  constructor(plan: StoredPlan) {
    this.#plan = plan;
  }

  add(log: Log): void {
    const from = this.#plan.neededFrom(log.id);
    if (from !== undefined) this.#holds.set(log.id, log.hold(from));
  }

  has(log: string): boolean {
    return this.#holds.has(log);
  }

  /** Returns false when there was no hold on this log. */
  release(log: string): boolean {
    this.#holds.get(log)?.release();
    return this.#holds.delete(log);
  }
}

/** Remembers in the node's state what the hub collects. */
export class StoredPlan implements EdgeMemory {
  readonly #table: StateTable;
  /** Ids of the logs that the hub does not collect. */
  #unwanted: readonly string[];
  #last = '';

  constructor(table: StateTable) {
    this.#table = table;
    this.#unwanted = this.#read('unwanted').filter((log) => typeof log === 'string');
  }

  load(): readonly SentStreamState[] {
    return this.#read('plan').filter(isEntry);
  }

  save(states: readonly SentStreamState[], offered: readonly OfferedStream[]): void {
    const wanted = new Set(states.map(({ log }) => log));
    const known = offered.length > 0 ? offered.map(({ log }) => log) : this.#unwanted;
    this.#unwanted = known.filter((log) => !wanted.has(log));
    const [plan, unwanted] = [JSON.stringify(states), JSON.stringify(this.#unwanted)];
    if (plan + unwanted === this.#last) return;
    this.#last = plan + unwanted;
    this.#table.put('plan', textToBytes(plan));
    this.#table.put('unwanted', textToBytes(unwanted));
  }

  /** The first record of a log that the hub may still need; `undefined` when it needs none. */
  neededFrom(log: string): number | undefined {
    if (this.#unwanted.includes(log)) return undefined;
    const positions = this.load().flatMap((state) => (state.log === log ? [state.position] : []));
    return positions.length === 0 ? 1 : Math.min(...positions);
  }

  #read(key: string): readonly unknown[] {
    const bytes = this.#table.get(key);
    const rows: unknown = bytes === undefined ? [] : JSON.parse(bytesToText(bytes));
    return Array.isArray(rows) ? rows : [];
  }
}

function isEntry(value: unknown): value is SentStreamState {
  return typeof value === 'object' && value !== null && 'wanted' in value && 'position' in value && 'log' in value;
}
