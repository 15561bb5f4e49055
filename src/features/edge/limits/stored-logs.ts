import { emptyBytes } from '../../../core/bytes.js';
import { ClusterError } from '../../../core/errors.js';
import type { StateTable } from '../../../io/storage/state-store.js';
import type { NodeStreams } from '../../../state/streams/api/engine.js';

/**
 * The logs that one edge has sent through this node. A stream keeps their positions without the name of the edge, and perhaps on another
 * node. So this node lists them in its own data folder.
 */
export class StoredLogs {
  /** The weight of all logs. */
  bytes = 0;
  readonly #table: StateTable;
  readonly #streams: NodeStreams;
  readonly #weigh: (key: string) => number;
  /** How the keys begin: the name of a stream and the time of its creation. */
  readonly #prefixes = new Set<string>();

  constructor(table: StateTable, streams: NodeStreams, weigh: (key: string) => number) {
    this.#table = table;
    this.#streams = streams;
    this.#weigh = weigh;
    for (const [key] of table.entries()) this.#count(key);
    this.forgetRemoved();
  }

  get size(): number {
    return this.#table.size;
  }

  has(stream: string, log: string): boolean {
    const prefix = this.#findPrefix(stream);
    return prefix !== undefined && this.#table.has(`${prefix} ${log}`);
  }

  /** Lists a log that is not listed yet. Returns false if the disk refuses it. */
  add(stream: string, log: string): boolean {
    const prefix = this.#findPrefix(stream);
    const key = `${prefix} ${log}`;
    if (prefix === undefined || !tryWrite(() => this.#table.put(key, emptyBytes))) return false;
    this.#count(key);
    return true;
  }

  /** Deletes the logs of streams that were removed, also while this node was away. */
  forgetRemoved(): void {
    const removed = new Set([...this.#prefixes].filter((prefix) => this.#isRemoved(prefix)));
    if (removed.size === 0) return;
    for (const [key] of this.#table.entries()) {
      if (!removed.has(keyToPrefix(key))) continue;
      if (!tryWrite(() => this.#table.delete(key))) return;
      this.bytes -= this.#weigh(key);
    }
    for (const prefix of removed) this.#prefixes.delete(prefix);
  }

  #count(key: string): void {
    this.#prefixes.add(keyToPrefix(key));
    this.bytes += this.#weigh(key);
  }

  #findPrefix(stream: string): string | undefined {
    const place = this.#streams.parts.directory.find(stream);
    return place && `${stream} ${place.createdMs}`;
  }

  #isRemoved(prefix: string): boolean {
    const [stream = ''] = prefix.split(' ', 1);
    const current = this.#findPrefix(stream);
    if (current !== undefined) return current !== prefix;
    // The directory lacks a stream of this node that cannot be opened now.
    const { local } = this.#streams;
    return local?.usesLog(stream) !== true && local?.holdsCopy(stream) !== true;
  }
}

function keyToPrefix(key: string): string {
  return key.slice(0, key.indexOf(' ', key.indexOf(' ') + 1));
}

/** The storage reports a disk that is full or fails. That must not stop the transfers to a stream on another node. */
function tryWrite(write: () => void): boolean {
  try {
    write();
    return true;
  } catch (error) {
    if (error instanceof ClusterError) return false;
    throw error;
  }
}
