import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { retryPauseMs } from '../../base/time/retry.ts';
import type { StreamDefinition } from './api.ts';
import { checkSameDefinition } from './definition.ts';
import { findGenerationFork } from './generations/log-generations.ts';
import type { LocalStreams } from './local-streams.ts';
import { outranks, type StreamDirectory, type StreamPlace } from './stream-directory.ts';
import type { StreamHost } from './stream-host.ts';

export interface LeaderConflictsParts {
  readonly self: string;
  readonly local: LocalStreams;
  readonly directory: StreamDirectory;
  /** Returns the streams of another node, or `undefined` while it has no link. */
  readonly findHost: (node: string) => StreamHost | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Delay before a failed handover is retried. */
const retryMs = 1000;

/**
 * Resolves conflicts between two leaders of an unreplicated stream. Two nodes may define a stream concurrently, or on
 * both sides of a network partition. The older stream wins. The other node stops accepting records, and transfers its
 * own to the winner, retrying until all have arrived.
 */
export class LeaderConflicts {
  readonly #parts: LeaderConflictsParts;
  /** The handovers in progress, by stream name. */
  readonly #handovers = new Map<string, Promise<void>>();
  readonly #timers = new Map<string, CancelTimer>();
  #isStopped = false;

  constructor(parts: LeaderConflictsParts) {
    this.#parts = parts;
  }

  /** Hands a local stream over if another node wins the conflict for it. Resolves after the first attempt. */
  check(name: string): Promise<void> {
    if (this.#isStopped) return Promise.resolve();
    const running = this.#handovers.get(name);
    if (running !== undefined) return running;
    const winner = this.#findWinner(name);
    if (winner === undefined) return Promise.resolve();
    const handover = this.#handOver(name, winner).finally(() => this.#handovers.delete(name));
    this.#handovers.set(name, handover);
    return handover;
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#timers.values()) cancel();
    this.#timers.clear();
  }

  #findWinner(name: string): StreamPlace | undefined {
    const { self, local, directory } = this.#parts;
    if (!local.has(name)) return undefined;
    let winner: StreamPlace | undefined;
    // The directory has one entry for each online node that leads the stream. `home` names that node.
    for (const candidate of directory.present(name)) {
      if (winner === undefined || outranks(candidate, winner)) winner = candidate;
    }
    return winner?.home === self ? undefined : winner;
  }

  async #handOver(name: string, winner: StreamPlace): Promise<void> {
    const { home: leader } = winner;
    const { local, findHost, logger } = this.#parts;
    const localDefinition = local.definitionOf(name);
    // This logs only once, because on later attempts the stream is retired and has no definition.
    if (localDefinition !== undefined) this.#logConflict(name, winner, localDefinition);
    const host = findHost(leader);
    if (host === undefined) {
      this.#checkLater(name);
      return;
    }
    try {
      await moveStream(name, local, host);
      logger.info('the records of a stream moved to its older leader', { stream: name, home: leader });
    } catch (error) {
      if (this.#isStopped) return;
      logger.warn('the records of a stream cannot move to its older leader yet; it is retried', {
        stream: name,
        home: leader,
        error,
      });
      this.#checkLater(name, error);
    }
  }

  #logConflict(
    stream: string,
    { home: leader, definition: winning, createdMs }: StreamPlace,
    localDefinition: StreamDefinition,
  ): void {
    const { clock, logger } = this.#parts;
    const fields = { stream, home: leader };
    // A conflict about a new stream is normal for nodes that start together, or apply the same resource.
    logger[clock.wallMs() - createdMs < 1000 ? 'info' : 'warn'](
      'two nodes defined the same stream, as in a partition; the older one keeps it and gets all records',
      fields,
    );
    try {
      checkSameDefinition(fields.stream, winning, localDefinition);
    } catch (error) {
      logger.error('the definition of this node does not count any more: give the same one everywhere', {
        ...fields,
        error,
      });
    }
  }

  #checkLater(name: string, error?: unknown): void {
    const { clock } = this.#parts;
    this.#timers.get(name)?.();
    const pauseMs = retryPauseMs(clock, { budget: 'streams', pause: retryMs }, error);
    const cancel = clock.setTimer(after(clock.now(), pauseMs), () => {
      this.#timers.delete(name);
      void this.check(name);
    });
    this.#timers.set(name, cancel);
  }
}

/**
 * Retires a local stream, and transfers its records to the stream with the same name on another node. The records keep
 * their times, and a retry stores no duplicates. The consumers continue there. One that did not exist there starts with
 * the transferred records.
 */
async function moveStream(name: string, local: LocalStreams, target: StreamHost): Promise<void> {
  const stream = local.retire(name);
  const { log } = stream.leader;
  for (const request of stream.consumerRequests()) {
    try {
      // Acknowledging up to 0 only creates the consumer there, if it does not exist.
      await target.acknowledge(request, 0);
    } catch (error) {
      // The other leader has this consumer with other options, which take precedence.
      if (!(error instanceof ClusterError && error.code === 'incompatible')) throw error;
    }
  }
  await log.stored();
  let from = await target.transferPosition(name, log.id);
  // Skip the shared prefix. A backup from before the stream got followers has the same log id, and the other leader
  // already has its older records.
  const { id, lives } = await target.sourceInfo(name);
  // `lives` are the generations of the other log, one for each opening. The logs are equal until these diverge.
  const firstDivergent = id === log.id ? findGenerationFork(stream.generations(), lives) : 1;
  const source = local.readRetired(name, Math.min(Math.max(from, firstDivergent), log.next));
  try {
    for (let chunk = await source.next(); chunk !== undefined; chunk = await source.next()) {
      await target.transfer(name, { log: log.id, from, ...chunk });
      from = chunk.next;
    }
  } finally {
    source.close();
  }
  if (Math.max(from, firstDivergent) < log.next) {
    throw new ClusterError('unavailable', `stream ${name} was closed before all of it had moved`);
  }
  await local.dropRetired(name);
}
