/**
 * The local side of sending streams from an edge (a remote node) to its hub, the central cluster.
 *
 * The edge offers all its streams, and the hub responds with its plan: the streams that it collects, which means
 * copies. Retention must not delete records that the hub still needs, even while the hub is unreachable or after a
 * restart. So the edge persists the plan with the hub's positions, and places holds on its logs. A hold protects the
 * records from a given sequence on.
 */
import { isFileStream, outboxStream } from '../../cluster/access/system-names.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { OfferedStream, CollectedStream } from './hub-connection.ts';
import { SentStream } from './sent-stream.ts';
import type { LocalStreams, NodeStreams } from '../../state/streams/api/engine.ts';
import type { Log, LogHold } from '../../io/storage/log.ts';
import type { StateTable } from '../../io/storage/state-store.ts';
import type { SourcePaths } from './source-paths.ts';

/** A stream that the hub collects, and the position before which the hub has stored its records. */
export interface SentStreamState {
  /** The hub's request: the local stream, the hub stream that collects it, and the topics. */
  readonly wanted: CollectedStream;
  /** The id of the stream's log. */
  readonly log: string;
  readonly position: number;
}

/** Whether a hub may collect a stream. The bytes of files stay at the edge, and the outbox has its own sender. */
export function isOffered(stream: string): boolean {
  return !isFileStream(stream) && stream !== outboxStream;
}

/** Gives `EdgeAgent` access to the streams that this node hosts, as far as a hub may collect them. */
export class EdgeStreams {
  readonly #streams: NodeStreams;
  readonly #local: LocalStreams;
  readonly #holds: InitialHolds;
  readonly #paths: SourcePaths;

  constructor(streams: NodeStreams, local: LocalStreams, holds: InitialHolds, paths: SourcePaths) {
    this.#streams = streams;
    this.#local = local;
    this.#holds = holds;
    this.#paths = paths;
  }

  /**
   * Lists the streams to offer to the hub. If a stream itself copies records from streams of the hub, `from` names
   * those, so that the hub can detect a cycle.
   */
  async offered(): Promise<readonly OfferedStream[]> {
    const offered: OfferedStream[] = [];
    for (const stream of this.#names()) {
      const from = await this.#paths.listFeedingHubStreams(stream);
      const log = this.#local.findLog(stream)?.id;
      if (log !== undefined) offered.push(from.length === 0 ? { stream, log } : { stream, log, from });
    }
    return offered;
  }

  find(name: string): SentStream | undefined {
    const stream = isOffered(name) ? this.#local.findHosted(name) : undefined;
    return stream && new SentStream(name, stream, this.#local);
  }

  /** Lists the streams for which the hub has not yet decided whether it collects them. */
  undecided(): readonly string[] {
    return this.#names().filter((name) => this.#holds.has(this.#local.logOf(name).id));
  }

  /**
   * Releases the initial holds of streams for which the hub has decided whether it collects them. It then runs
   * retention on each (`onStoredAtHub`), which can now delete the records that no other hold protects.
   */
  markDecided(offered: readonly OfferedStream[]): void {
    for (const { stream, log } of offered) if (this.#holds.release(log)) this.#local.onStoredAtHub(stream);
  }

  /** Calls `listener` when a stream is added or removed. */
  listen(listener: () => void): Unlisten {
    return this.#streams.listen(listener);
  }

  #names(): readonly string[] {
    return this.#local.names().filter(isOffered);
  }
}

/**
 * Protects the records that the hub may still need from retention, from the time a stream opens until the hub has
 * decided whether it collects it. A collected stream then gets a sender with its own hold, which moves with the hub's
 * position.
 */
export class InitialHolds {
  readonly #plan: StoredPlan;
  readonly #holds = new Map<string, LogHold>();

  constructor(plan: StoredPlan) {
    this.#plan = plan;
  }

  add(log: Log): void {
    const from = this.#plan.neededFrom(log.id);
    // After a crash, the log may have lost its newest records, and end before the stored position. New records then get
    // sequences below that position, so the hold must begin at the end of the log.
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

/** Persists in the node's state which streams the hub collects, and their positions. */
export class StoredPlan {
  readonly #table: StateTable;
  /** Ids of the logs that the hub does not collect. */
  #uncollected: readonly string[];
  /** Serialized form of the last save, used to skip writes that change nothing. */
  #lastSavedJson = '';

  constructor(table: StateTable) {
    this.#table = table;
    this.#uncollected = this.#read('unwanted').filter((log) => typeof log === 'string');
  }

  load(): readonly SentStreamState[] {
    return this.#read('plan').filter(isSentStreamState);
  }

  /**
   * Stores the plan. `decidedStreams` are the streams that the hub has decided on: it does not collect those that are
   * missing from `states`. If that list is empty, as after a restart, the previous decisions stay. Throws like
   * `StateTable.put`.
   */
  save(states: readonly SentStreamState[], decidedStreams: readonly OfferedStream[]): void {
    const collected = new Set(states.map(({ log }) => log));
    const decidedLogs = decidedStreams.length > 0 ? decidedStreams.map(({ log }) => log) : this.#uncollected;
    this.#uncollected = decidedLogs.filter((log) => !collected.has(log));
    const [plan, uncollected] = [JSON.stringify(states), JSON.stringify(this.#uncollected)];
    if (plan + uncollected === this.#lastSavedJson) return;
    this.#table.put('plan', textToBytes(plan));
    this.#table.put('unwanted', textToBytes(uncollected));
    this.#lastSavedJson = plan + uncollected;
  }

  /** Returns the first sequence of a log that the hub may still need, or `undefined` if it needs none. */
  neededFrom(log: string): number | undefined {
    if (this.#uncollected.includes(log)) return undefined;
    const positions = this.load().flatMap((state) => (state.log === log ? [state.position] : []));
    // Without a stored position, the hub may need the whole log, which starts at sequence 1.
    return positions.length === 0 ? 1 : Math.min(...positions);
  }

  #read(key: string): readonly unknown[] {
    const bytes = this.#table.get(key);
    const rows: unknown = bytes === undefined ? [] : JSON.parse(bytesToText(bytes));
    return Array.isArray(rows) ? rows : [];
  }
}

function isSentStreamState(value: unknown): value is SentStreamState {
  return typeof value === 'object' && value !== null && 'wanted' in value && 'position' in value && 'log' in value;
}
