import { after, type CancelTimer } from '../../../base/clock.js';
import type { Unlisten } from '../../../base/listeners.js';
import { awaitsStrict, findCommonCopies } from '../keeping.js';
import type { CopyParts } from './copy-context.js';

/**
 * Delay before a check. It lets a program on a newly started node define its own `copies` first, and is also the retry
 * delay.
 */
const pauseMs = 2000;

/**
 * Raises the replica count of the streams that this node leads to the nodes' `copies` option, once every node with a
 * data directory has that option.
 */
export class InheritedCopies {
  readonly #parts: CopyParts;
  readonly #unlisten: readonly Unlisten[];
  /** For each stream that could not be changed, the function that clears its warning. */
  readonly #concerns = new Map<string, () => void>();
  #cancelTimer: CancelTimer | undefined;
  #isStopped = false;

  constructor(parts: CopyParts) {
    this.#parts = parts;
    const lookLater = (): void => this.#lookLater();
    this.#unlisten = [parts.directory.listen(lookLater), parts.directory.listenToNodes(lookLater)];
    lookLater();
  }

  stop(): void {
    this.#isStopped = true;
    for (const unlisten of this.#unlisten) unlisten();
    this.#cancelTimer?.();
  }

  #lookLater(): void {
    const { clock, local } = this.#parts;
    if (this.#isStopped || this.#cancelTimer !== undefined) return;
    this.#cancelTimer = clock.setTimer(after(clock.now(), pauseMs), () => void this.#look(local.names()));
  }

  async #look(streams: readonly string[]): Promise<void> {
    for (const stream of new Set([...streams, ...this.#concerns.keys()])) await this.#raise(stream);
    this.#cancelTimer = undefined;
    const { local } = this.#parts;
    const isOpen = (stream: string): boolean =>
      !streams.includes(stream) || awaitsStrict(local.definitionOf(stream) ?? {});
    if (local.names().some(isOpen) || this.#concerns.size > 0) this.#lookLater();
  }

  /**
   * Raises the replica count of one stream, if possible. A failure raises a warning, which stays until a later attempt
   * ends without an error.
   */
  async #raise(stream: string): Promise<void> {
    const { local, dataNodes, replicationOption, concerns, logger } = this.#parts;
    const others = dataNodes().filter(({ isLeaving }) => !isLeaving);
    const usual = findCommonCopies([replicationOption, ...others.map(({ copies }) => copies)]);
    const isPossible = !this.#isStopped && others.length > 0 && usual !== undefined;
    try {
      if (isPossible && (await local.raiseReplicationFactor(stream, usual))) {
        logger.info('a stream gets the replicas that the nodes ask for', { stream, copies: usual });
      }
      this.#concerns.get(stream)?.();
      this.#concerns.delete(stream);
    } catch (error) {
      const message = `The stream cannot get the replicas that the nodes ask for: ${String(error)}`;
      const remedy = 'Check the registry and the disk of this node. The change is retried.';
      this.#concerns.set(stream, concerns.raise({ kind: 'at-risk', subject: `stream ${stream}`, message, remedy }));
    }
  }
}
