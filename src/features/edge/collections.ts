import { singleAttempt } from '../../cluster/rpc/machine/retry-policy.ts';
import type { Clock } from '../../base/clock.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { StreamInfo } from '../../state/streams/api.ts';
import { Follower, type FollowedSource } from './follower.ts';
import {
  type LocalStreams,
  mergeSources,
  type NodeStreams,
  PendingSource,
  RemoteChunks,
} from '../../state/streams/api/engine.ts';
import { findLog } from './edge-service.ts';
import type { HubPort } from './hub-port.ts';
import type { SourcePaths } from './source-paths.ts';
import type { StoppageParts } from './stoppage.ts';

export interface SourceFollowersParts extends StoppageParts {
  readonly streams: NodeStreams;
  readonly local: LocalStreams;
  readonly paths: SourcePaths;
  readonly hub: HubPort;
  readonly clock: Clock;
}

/** The records of the source `stream` that match `topics` are copied into the local stream `target`. */
interface CopyTask {
  readonly target: string;
  readonly stream: string;
  readonly isAtHub: boolean;
  readonly topics: readonly string[] | undefined;
}

/**
 * Maximum number of chunks in flight from the hub. That is 4 MiB, so that high latency does not slow the transfer down.
 */
const hubChunksAhead = 16;

/**
 * The definition of a stream can name other streams as its sources, whose records are then continuously copied into it.
 * This class runs one `Follower`, which does the copying, for each source of each stream on this node.
 *
 * A source is in this cluster or, if this cluster is an edge at a remote site, in its hub, the central cluster. Sources
 * on edges are not handled here, because edges push their records to the hub.
 */
export class SourceFollowers {
  readonly #parts: SourceFollowersParts;
  readonly #followers = new Map<string, Follower>();
  readonly #unlisten: readonly Unlisten[];

  constructor(parts: SourceFollowersParts) {
    this.#parts = parts;
    this.#unlisten = [parts.streams.listen(() => this.#update()), parts.hub.listen(() => this.#update())];
    this.#update();
  }

  stop(): void {
    for (const unlisten of this.#unlisten) unlisten();
    for (const follower of this.#followers.values()) follower.stop();
    this.#followers.clear();
  }

  /** Lists the sources of a stream that are stopped until an operator intervenes. */
  stoppedSourcesOf(stream: string): NonNullable<StreamInfo['stoppedSources']> {
    return [...this.#followers.values()].flatMap(({ target, source, stopped: reason }) => {
      return target === stream && reason !== undefined ? [{ source, reason }] : [];
    });
  }

  /**
   * Starts followers for new sources, and stops those of removed ones. Followers that are backing off retry
   * immediately.
   */
  #update(): void {
    const desired = new Map(this.#listTasks().map((one) => [JSON.stringify(one), one]));
    for (const [key, follower] of this.#followers) {
      if (desired.has(key)) continue;
      follower.stop();
      this.#followers.delete(key);
    }
    for (const [key, task] of desired) {
      const follower = this.#followers.get(key) ?? this.#createFollower(task);
      this.#followers.set(key, follower);
      follower.wake();
    }
  }

  /**
   * Lists the sources of all local streams. The result includes the id of the target's log only because it becomes part
   * of the follower's key: a target that is deleted and created again then gets new followers.
   */
  #listTasks(): readonly (CopyTask & { readonly log: string })[] {
    const { local } = this.#parts;
    return [...local.names()].flatMap((target) => {
      const definition = local.definitionOf(target) ?? {};
      const log = local.logOf(target).id;
      // `undefined` selects the sources in this cluster, and `'hub'` those at the hub.
      return [undefined, 'hub'].flatMap((edge) => {
        const isAtHub = edge === 'hub';
        return Array.from(mergeSources(definition, edge), ([stream, topics]) => ({
          target,
          log,
          stream,
          isAtHub,
          topics,
        }));
      });
    });
  }

  #createFollower(task: CopyTask): Follower {
    const { local, clock, logger, concerns: health } = this.#parts;
    const { target, isAtHub } = task;
    const source = isAtHub ? this.#hubSource(task) : this.#localSource(task);
    return new Follower({ source, target, local, clock, logger, concerns: health });
  }

  /**
   * Checks that no records would flow in a cycle of streams. That was checked when the target was defined, but another
   * node may have defined the other half of a cycle at the same time.
   */
  async #checkNoCycle(target: string): Promise<void> {
    await this.#parts.paths.check(target, this.#parts.local.definitionOf(target));
  }

  /** A source in this cluster. `hostOf` returns a client of the stream's leader. */
  #localSource({ target, stream, topics: patterns }: CopyTask): FollowedSource {
    const { streams } = this.#parts;
    return {
      text: stream,
      find: async () => {
        await this.#checkNoCycle(target);
        return findLog(streams, stream);
      },
      read: (generation, sequence) => {
        const from = { kind: 'sequence', sequence } as const;
        const request = { stream, from, patterns, untilNow: false, tellsProgress: true, log: generation };
        return new PendingSource(async () => streams.hostOf(stream).read(request));
      },
      // The source retains records until its consumers have acknowledged them, so the target acts as a consumer. It has
      // stored all records below `before`.
      reportStored: (before) => {
        const request = { stream, consumer: `to.${target}`, settings: {} };
        return streams.hostOf(stream).acknowledge(request, before - 1, singleAttempt);
      },
    };
  }

  #hubSource({ target, stream, topics }: CopyTask): FollowedSource {
    const { hub } = this.#parts;
    return {
      text: `${stream} of the hub`,
      find: async () => {
        const found = await hub.client.find({ stream }, singleAttempt);
        await this.#checkNoCycle(target);
        return found;
      },
      read: (generation, from) => {
        const request = { stream, log: generation, from, ...(topics === undefined ? {} : { topics }) };
        return new RemoteChunks(hub.client.follow(request, { credit: hubChunksAhead, ...singleAttempt }));
      },
      reportStored: (before) => hub.client.followed({ stream, target, before }, singleAttempt),
    };
  }
}
