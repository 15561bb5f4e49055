import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { RegistryCommit } from '../api/registry-backend.ts';
import { nameBytesMax, readKey, readList, writeKey, writeList } from './key-format.ts';
import { KeyStore } from './key-store.ts';
import type { Command, CommandBatch } from './requests.ts';

/**
 * The outcome of a command. A number is the revision of a commit, 0 for a commit whose condition failed or whose
 * session has ended, and 1 for opening or closing a session. `full`: refused because the registry is full. `forgotten`:
 * not run, because it may have run before and its result was evicted.
 */
export type Outcome = number | 'full' | 'forgotten';

/** All voters MUST use the same limits, because they affect the outcome of commands. */
export const stateLimits = { bytesMax: 0x0800_0000, clientsMax: 10_000 } as const;

/** The cached results of one client, by command id, which deduplicate its retries. */
interface ClientResults {
  /** The client waits for no command with a lower id, so those results are evicted. */
  lowestId: number;
  /** Log index of the client's latest batch. */
  lastIndex: number;
  /**
   * The value of `#evictedIndex` when this cache was created. If an earlier cache of this client was evicted, it had no
   * results from after this log index.
   */
  readonly sinceIndex: number;
  readonly results: Map<number, number | 'full'>;
}

/** Returns the id of the session that an `open` command creates. */
export function sessionId(client: string, commandId: number): string {
  return `${client}.${commandId}`;
}

/**
 * The state that each voter of the embedded registry builds from the Raft log: the keys, and the cached results of
 * commands. A client that gets no response, for example because the leader changed, sends its command again. The cache
 * ensures that the command still runs at most once.
 */
export class ReplicatedState {
  readonly store: KeyStore;
  /** Result caches by client id, least recently active first. */
  readonly #clients = new Map<string, ClientResults>();
  /** The highest `lastIndex` of any evicted client. */
  #evictedIndex = 0;

  constructor(store: KeyStore = new KeyStore()) {
    this.store = store;
  }

  /** Throws `damaged` if the snapshot is malformed. */
  static fromSnapshot(bytes: Uint8Array): ReplicatedState {
    const reader = new ByteReader(bytes);
    const revision = reader.varint();
    const sessions = readList(reader, () => [reader.text(nameBytesMax), reader.varint()] as const);
    const state = new ReplicatedState(new KeyStore({ revision, sessions, entries: readList(reader, readKey) }));
    state.#evictedIndex = reader.varint();
    readList(reader, () => state.#clients.set(reader.text(nameBytesMax), readClientResults(reader)));
    if (reader.ok && reader.remaining === 0) return state;
    throw new ClusterError('damaged', 'a snapshot of the registry cannot be read');
  }

  toSnapshot(): Uint8Array {
    const writer = new ByteWriter(this.store.bytes + 1024);
    const { revision, sessions, entries } = this.store.content();
    writer.varint(revision);
    writeList(writer, sessions, ([id, sessionMs]) => {
      writer.text(id);
      writer.varint(sessionMs);
    });
    writeList(writer, entries, (entry) => writeKey(writer, entry));
    writer.varint(this.#evictedIndex);
    writeList(writer, [...this.#clients], ([client, cache]) => {
      writer.text(client);
      writeClientResults(writer, cache);
    });
    return writer.view();
  }

  /**
   * Applies the log entry at `index`. A batch with an empty `client` holds the leader's own commands, whose outcomes
   * are neither cached nor passed to `report`.
   */
  apply(index: number, batch: CommandBatch, report?: (command: Command, outcome: Outcome) => void): void {
    const { client, commands } = batch;
    if (client === '') {
      for (const command of commands) this.#run(client, command);
      return;
    }
    const { results, lowestId, sinceIndex } = this.#updateClientCache(index, batch);
    for (const command of commands) {
      // A command without a cached result may still have run, in two cases. Either the client has declared it finished,
      // so that its result was dropped. Or the command was first sent (`batch.sinceIndex`) before the last activity of
      // an evicted client (`sinceIndex`). That client may have been this one, and its cache may have had the result.
      const mayBeForgotten = command.id < lowestId || batch.sinceIndex < sinceIndex;
      const outcome = results.get(command.id) ?? (mayBeForgotten ? 'forgotten' : this.#run(client, command));
      if (outcome !== 'forgotten') results.set(command.id, outcome);
      report?.(command, outcome);
    }
  }

  /**
   * Returns the client's cache, marks it as the most recently active, and evicts obsolete results and the least
   * recently active clients.
   */
  #updateClientCache(index: number, { client, lowestId }: CommandBatch): ClientResults {
    const clients = this.#clients;
    const cache: ClientResults = clients.get(client) ?? {
      lowestId,
      lastIndex: index,
      sinceIndex: this.#evictedIndex,
      results: new Map(),
    };
    clients.delete(client);
    clients.set(client, cache);
    cache.lastIndex = index;
    cache.lowestId = Math.max(cache.lowestId, lowestId);
    for (const id of cache.results.keys()) {
      if (id >= cache.lowestId) break;
      cache.results.delete(id);
    }
    for (const [oldest, { lastIndex }] of clients) {
      if (clients.size <= stateLimits.clientsMax) break;
      clients.delete(oldest);
      this.#evictedIndex = lastIndex;
    }
    return cache;
  }

  #run(client: string, command: Command): number | 'full' {
    if (command.type === 'commit') {
      return command.isExempt === true || this.#hasSpace(command.commit) ? this.store.commit(command.commit) : 'full';
    }
    if (command.type === 'open') this.store.openSession(sessionId(client, command.id), command.sessionMs);
    else this.store.closeSession(command.session);
    return 1;
  }

  /**
   * Whether a commit is allowed at the current size. Deletes always are. Ephemeral keys have a 25% reserve, so that
   * locks still work in a full registry. This rule must never change, because stored logs are replayed with it.
   */
  #hasSpace({ writes }: RegistryCommit): boolean {
    const usage = this.store.bytes / stateLimits.bytesMax;
    return (
      usage < 1 || writes.every((write) => write.type === 'delete' || (write.session !== undefined && usage < 1.25))
    );
  }
}

function writeClientResults(writer: ByteWriter, { lowestId, lastIndex, sinceIndex, results }: ClientResults): void {
  for (const count of [lowestId, lastIndex, sinceIndex]) writer.varint(count);
  writeList(writer, [...results], ([id, result]) => {
    writer.varint(id);
    // 0 encodes `full`, so numeric results are shifted by 1.
    writer.varint(result === 'full' ? 0 : result + 1);
  });
}

function readClientResults(reader: ByteReader): ClientResults {
  const head = { lowestId: reader.varint(), lastIndex: reader.varint(), sinceIndex: reader.varint() };
  const results = readList(reader, () => {
    const [id, result] = [reader.varint(), reader.varint()];
    return [id, result === 0 ? 'full' : result - 1] as const;
  });
  return { ...head, results: new Map(results) };
}
