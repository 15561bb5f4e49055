import { ClusterError } from '../../../core/errors.js';
import type { StateStore } from '../../../io/storage/state-store.js';
import type { NodeStreams } from '../../../state/streams/api/engine.js';
import type { StoppageParts } from '../stoppage.js';
import { StoredLogs } from './stored-logs.js';

/** The heap that a position takes without its name. That of a follower is a consumer. */
const positionBytes = { log: 512, follower: 8192 } as const;
/** A name is kept here and in the stream, with up to two bytes for a character. */
const characterBytes = 4;
const remedy =
  'Find out why the edge has so many logs, and remove its unused consumers. Then restart this node with a larger heap. Logs that were sent count until their stream at the hub is removed.';

interface PositionParts extends StoppageParts {
  readonly streams: NodeStreams;
  /** `undefined` without a data folder. */
  readonly state: StateStore | undefined;
}

interface Named {
  readonly logs: StoredLogs | undefined;
  /** The positions that are not in `logs`. */
  readonly keys: Set<string>;
  /** Those whose stored followers are in `keys` and `storedBytes`. */
  readonly streams: Set<string>;
  bytes: number;
  storedBytes: number;
  endConcern: (() => void) | undefined;
}

/**
 * Limits the positions that each edge makes its hub keep through this node, because the edge chooses their names. A stream cannot forget a
 * position, or it would store records twice. So new ones are refused, and the edge keeps their records.
 */
export class EdgePositions {
  readonly #parts: PositionParts;
  readonly #bytesMax: number;
  readonly #edges = new Map<string, Named>();
  /** By stream. All edges share one question. */
  readonly #consumers = new Map<string, Promise<readonly string[]>>();

  constructor(parts: PositionParts, heapLimitBytes = Number.POSITIVE_INFINITY) {
    this.#parts = parts;
    this.#bytesMax = heapLimitBytes / 16;
  }

  /** Counts a position in a stream of the hub, unless it is known. Throws `protocol` or `overloaded`. */
  admit(edge: string, kind: keyof typeof positionBytes, stream: string, name: unknown): void {
    if (typeof name !== 'string') throw new ClusterError('protocol', `the name of a ${kind} must be a text`);
    const named = this.#namedBy(edge);
    const key = [kind, stream, name].join(' ');
    if (named.keys.has(key) || (kind === 'log' && named.logs?.has(stream, name) === true)) return;
    const bytes = named.bytes + weigh(kind, key);
    // Stored followers can be above the limit. They must not take the room of logs.
    const roomBytes = this.#bytesMax - bytes - (kind === 'follower' ? named.storedBytes : 0);
    if (!makeRoom(named, roomBytes)) throw this.#refuse(edge, named);
    named.keys.add(key);
    named.bytes = bytes;
  }

  /** Like `admit`, for a log that the edge sends. The stream stores its position, so it also counts after the next start. */
  admitSent(edge: string, stream: string, log: string): void {
    this.admit(edge, 'log', stream, log);
    const named = this.#namedBy(edge);
    const key = ['log', stream, log].join(' ');
    if (!named.keys.has(key) || named.logs?.add(stream, log) !== true) return;
    named.keys.delete(key);
    named.bytes -= weigh('log', key);
  }

  /**
   * Counts the followers that a stream had of an edge before this node started, also above the limit. Rejects like `list`, which gives the
   * names of its consumers.
   */
  async countStored(edge: string, stream: string, list: () => Promise<readonly string[]>): Promise<void> {
    const listing = this.#consumers.get(stream) ?? list();
    this.#consumers.set(stream, listing);
    const consumers = await listing.catch((error: unknown) => {
      this.#consumers.delete(stream);
      throw error;
    });
    const named = this.#namedBy(edge);
    if (named.streams.has(stream)) return;
    named.streams.add(stream);
    for (const consumer of consumers.filter((name) => name.startsWith(`${edge}.`))) {
      const key = ['follower', stream, consumer.slice(edge.length + 1)].join(' ');
      named.keys.add(key);
      named.storedBytes += weigh('follower', key);
    }
  }

  #namedBy(edge: string): Named {
    const { state, streams } = this.#parts;
    const named = this.#edges.get(edge) ?? {
      logs: state && new StoredLogs(state.table(`edge logs/${edge}`), streams, (key) => weigh('log', key)),
      keys: new Set(),
      streams: new Set(),
      bytes: 0,
      storedBytes: 0,
      endConcern: undefined,
    };
    this.#edges.set(edge, named);
    return named;
  }

  #refuse(edge: string, named: Named): ClusterError {
    const count = named.keys.size + (named.logs?.size ?? 0);
    const message = `edge ${edge} has named ${count} logs and followers, and the hub has no room for more`;
    if (named.endConcern === undefined) {
      this.#parts.logger.error('a hub takes no further logs of an edge', { edge, count, remedy });
      const subject = `new logs of edge ${edge}`;
      named.endConcern = this.#parts.concerns.raise({ kind: 'stopped', subject, message, remedy });
    }
    return new ClusterError('overloaded', message, { ran: false });
  }
}

/** Says whether the stored logs fit into these bytes, if necessary without those of removed streams. */
function makeRoom(named: Named, roomBytes: number): boolean {
  const fits = (): boolean => (named.logs?.bytes ?? 0) <= roomBytes;
  if (fits()) return true;
  named.logs?.forgetRemoved();
  if (!fits()) return false;
  named.endConcern?.();
  named.endConcern = undefined;
  return true;
}

function weigh(kind: keyof typeof positionBytes, key: string): number {
  return positionBytes[kind] + characterBytes * key.length;
}
