import { isFileStream } from '../../cluster/access/system-names.js';
import { bytesToText, textToBytes } from '../../base/text.js';
import type { Unlisten } from '../../base/listeners.js';
import type { OfferedStream, WantedStream } from './hub-connection.js';
import { SentStream } from './sent-stream.js';
import type { LocalStreams, NodeStreams } from '../../state/streams/api/engine.js';
import type { Log, LogHold } from '../../io/storage/log.js';
import type { StateTable } from '../../io/storage/state-store.js';
import type { SourcePaths } from './source-paths.js';

/** A stream that the hub collects, and up to where it has it. */
export interface SentStreamState {
  readonly wanted: WantedStream;
  /** The id of the stream's log. */
  readonly log: string;
  readonly position: number;
}

/** Lets the transfer to a hub read the streams that live on this node, but not those of files. */
export class OwnStreams {
  readonly #streams: NodeStreams;
  readonly #local: LocalStreams;
  readonly #holds: FirstHolds;
  readonly #paths: SourcePaths;

  constructor(streams: NodeStreams, local: LocalStreams, holds: FirstHolds, paths: SourcePaths) {
    this.#streams = streams;
    this.#local = local;
    this.#holds = holds;
    this.#paths = paths;
  }

  async offered(): Promise<readonly OfferedStream[]> {
    const offered: OfferedStream[] = [];
    for (const stream of this.#names()) {
      const from = await this.#paths.fromHub(stream);
      const log = this.#local.findLog(stream)?.id;
      if (log !== undefined) offered.push(from.length === 0 ? { stream, log } : { stream, log, from });
    }
    return offered;
  }

  find(name: string): SentStream | undefined {
    const stream = isFileStream(name) ? undefined : this.#local.findHosted(name);
    return stream && new SentStream(name, stream, this.#local);
  }

  /** Streams of which the hub has not said yet whether it collects them. */
  undecided(): readonly string[] {
    return this.#names().filter((name) => this.#holds.has(this.#local.logOf(name).id));
  }

  /** The hub has said what it collects of these: the rest of them may be deleted. */
  answered(offered: readonly OfferedStream[]): void {
    for (const { stream, log } of offered) if (this.#holds.release(log)) this.#local.sent(stream);
  }

  /** Calls `see` when a stream comes or goes. */
  listen(see: () => void): Unlisten {
    return this.#streams.listen(see);
  }

  #names(): readonly string[] {
    return this.#local.names().filter((name) => !isFileStream(name));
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
    // A log that has lost its end gives sequences before the stored position to new records.
    if (from !== undefined) this.#holds.set(log.id, log.hold(Math.min(from, log.next)));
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
export class StoredPlan {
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

  /** `offered` are the streams that the hub knows of; it does not want those that are not in `states`. Throws like `StateTable.put`. */
  save(states: readonly SentStreamState[], offered: readonly OfferedStream[]): void {
    const wanted = new Set(states.map(({ log }) => log));
    const known = offered.length > 0 ? offered.map(({ log }) => log) : this.#unwanted;
    this.#unwanted = known.filter((log) => !wanted.has(log));
    const [plan, unwanted] = [JSON.stringify(states), JSON.stringify(this.#unwanted)];
    if (plan + unwanted === this.#last) return;
    this.#table.put('plan', textToBytes(plan));
    this.#table.put('unwanted', textToBytes(unwanted));
    this.#last = plan + unwanted;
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
