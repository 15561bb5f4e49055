import type { Clock } from '../../base/clock.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { onGrid } from '../../base/time/grid.ts';
import { lacksSinksIn040 } from '../../host/upgrade-from-0.4.ts';
import type { Claim, Sinks } from '../sinks/api.ts';
import { partitionOf } from './replication-settings.ts';
import type { StreamDirectory, StreamPlace } from './stream-directory.ts';

const pollIntervalMs = 1000;

/**
 * Registers streams as *sinks* on behalf of leaders that cannot do it themselves. A sink is listed in the registry, and
 * a device report on its topics is acknowledged only when the sink has it.
 *
 * A stream's leader normally registers (*claims*) it, but one of 0.4.0 does so only with the option `copies`. During a
 * rolling upgrade, the upgraded nodes would thus acknowledge reports without waiting for the streams of the others. So
 * they register those streams here. Delete this file together with `lacksSinksIn040`.
 *
 * `directory` is this node's table of all streams, with the leader (`home`) of each.
 */
export class ForeignSinks {
  readonly #directory: StreamDirectory;
  readonly #sinks: Sinks;
  /**
   * The streams that this node has registered, by name, each with its serialized patterns and partition to detect
   * changes.
   */
  readonly #claims = new Map<string, { readonly fingerprint: string; readonly claim: Claim }>();
  readonly #unlisten: readonly Unlisten[];
  readonly #forgetRemoved: (name: string) => Promise<void>;
  /** The streams for which a query to the leader is in flight. */
  readonly #querying = new Set<string>();
  /** The unreplicated streams whose leader was seen running without them. */
  readonly #missingAtLeader = new Set<string>();
  readonly #logger: Logger;

  /**
   * `forgetRemoved` queries the leader of a stream, and drops the stream from the directory if it was removed. It never
   * rejects.
   */
  constructor(
    directory: StreamDirectory,
    sinks: Sinks,
    { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
    forgetRemoved: (name: string) => Promise<void>,
  ) {
    this.#forgetRemoved = forgetRemoved;
    this.#directory = directory;
    this.#sinks = sinks;
    this.#logger = logger;
    this.#unlisten = [
      directory.listen((name) => this.#reconcile(name)),
      directory.listenToNodes(() => this.#reconcileAll()),
      // Poll, because the directory does not notify when it drops a replicated stream.
      onGrid(clock, pollIntervalMs, () => {
        for (const name of this.#claims.keys()) this.#reconcile(name);
      }),
    ];
    this.#reconcileAll();
  }

  stop(): void {
    for (const unlisten of this.#unlisten) unlisten();
  }

  #reconcileAll(): void {
    for (const name of new Set([...this.#directory.names(), ...this.#claims.keys()])) this.#reconcile(name);
  }

  /**
   * Called for a stream that its leader no longer announces. If that node is running, asks it whether the stream was
   * removed. It may have crashed in the middle of a removal, and reports would then wait for the stream forever.
   */
  #queryLeader(name: string, { home: leader, term }: Pick<StreamPlace, 'home' | 'term'>): void {
    if (this.#querying.has(name) || !this.#directory.dataNodes().some((node) => node.name === leader)) return;
    this.#querying.add(name);
    // Only a replicated stream has a `term`. If an unreplicated one turns out to be gone, its leader may have lost its
    // data directory, so `#reconcile` logs a warning. A replicated one is gone only if somebody has removed it.
    if (term === undefined) this.#missingAtLeader.add(name);
    void this.#forgetRemoved(name).finally(() => this.#querying.delete(name));
  }

  #reconcile(name: string): void {
    const location = this.#directory.find(name);
    const claimed = this.#claims.get(name);
    // A stream stays a sink while its leader does not announce it (`present` is false), as when it is offline.
    if (location?.present === false) {
      if (claimed) this.#queryLeader(name, location);
      return;
    }
    if (this.#missingAtLeader.delete(name) && location === undefined) {
      const text =
        'reports wait for a stream no more, because its leader is back without it: if nobody has removed it, give that node its data directory again';
      this.#logger.warn(text, { stream: name });
    }
    // A stream that is gone, or records no topics, is not a sink.
    const patterns = location?.definition.topics;
    if (patterns === undefined) {
      if (this.#claims.delete(name)) void this.#sinks.remove('stream', name);
      return;
    }
    const leader = this.#directory.dataNodes().find((node) => node.name === location?.home);
    // Do not register the stream if its leader offers no data directory, or registers it itself.
    // `release` leaves an existing entry in the registry.
    if (leader === undefined || !lacksSinksIn040(leader)) {
      claimed?.claim.release();
      this.#claims.delete(name);
      return;
    }
    this.#claim(name, patterns);
  }

  #claim(name: string, patterns: readonly string[]): void {
    const partition = partitionOf(this.#directory.find(name)?.definition ?? {});
    const fingerprint = JSON.stringify([patterns, partition]);
    if (this.#claims.get(name)?.fingerprint === fingerprint) return;
    this.#claims.set(name, { fingerprint, claim: this.#sinks.claim({ kind: 'stream', name, patterns, partition }) });
  }
}
