import { after, type CancelTimer } from '../../../base/clock.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { awaitsStrict, findCommonReplicationFactor } from '../replication-settings.ts';
import type { ReplicationParts } from './replication-context.ts';

/**
 * Delay before a check. It lets a program on a newly started node define its own `copies` first, and is also the retry
 * delay.
 */
const pauseMs = 2000;

/**
 * Raises the replica count of the streams that this node leads to that of the nodes, once every node with a data
 * directory keeps several replicas. Existing streams thus become replicated when a cluster gains voters, or is upgraded
 * node by node. A stream whose definition has its own `copies` keeps it.
 */
export class InheritedReplication {
  readonly #parts: ReplicationParts;
  readonly #unlisten: readonly Unlisten[];
  /** For each stream that could not be changed, the function that clears its warning. */
  readonly #warnings = new Map<string, () => void>();
  #cancelTimer: CancelTimer | undefined;
  #isStopped = false;

  constructor(parts: ReplicationParts) {
    this.#parts = parts;
    const scheduleCheck = (): void => this.#scheduleCheck();
    this.#unlisten = [parts.directory.listen(scheduleCheck), parts.directory.listenToNodes(scheduleCheck)];
    scheduleCheck();
  }

  stop(): void {
    this.#isStopped = true;
    for (const unlisten of this.#unlisten) unlisten();
    this.#cancelTimer?.();
  }

  #scheduleCheck(): void {
    const { clock, local } = this.#parts;
    if (this.#isStopped || this.#cancelTimer !== undefined) return;
    this.#cancelTimer = clock.setTimer(after(clock.now(), pauseMs), () => void this.#check(local.names()));
  }

  async #check(streams: readonly string[]): Promise<void> {
    for (const stream of new Set([...streams, ...this.#warnings.keys()])) await this.#raiseReplicaCount(stream);
    this.#cancelTimer = undefined;
    const { local } = this.#parts;
    // Check again for streams that appeared during this check, or that have their replicas but are not strict yet.
    const isPending = (stream: string): boolean =>
      !streams.includes(stream) || awaitsStrict(local.definitionOf(stream) ?? {});
    if (local.names().some(isPending) || this.#warnings.size > 0) this.#scheduleCheck();
  }

  /**
   * Raises the replica count of one stream, if possible. A failure raises a warning, which stays until a later attempt
   * ends without an error.
   */
  async #raiseReplicaCount(stream: string): Promise<void> {
    const { local, dataNodes, replicationOption, concerns, logger } = this.#parts;
    const others = dataNodes().filter(({ isLeaving }) => !isLeaving);
    const commonCount = findCommonReplicationFactor([replicationOption, ...others.map(({ copies }) => copies)]);
    const isPossible = !this.#isStopped && others.length > 0 && commonCount !== undefined;
    try {
      if (isPossible && (await local.raiseReplicationFactor(stream, commonCount))) {
        logger.info('a stream gets the replicas that the nodes ask for', { stream, copies: commonCount });
      }
      this.#warnings.get(stream)?.();
      this.#warnings.delete(stream);
    } catch (error) {
      const message = `The stream cannot get the replicas that the nodes ask for: ${String(error)}`;
      const remedy = 'Check the registry and the disk of this node. The change is retried.';
      this.#warnings.set(stream, concerns.raise({ kind: 'at-risk', subject: `stream ${stream}`, message, remedy }));
    }
  }
}
