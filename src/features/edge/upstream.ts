import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Backoff } from '../../base/time/backoff.ts';
import { retryPauseMs } from '../../base/time/retry.ts';
import { every } from '../../base/time/every.ts';
import type { Compressor } from '../../io/codec/compressor.ts';
import type { UpstreamInfo } from '../../state/streams/api.ts';
import type { Chunk } from '../../state/streams/api/engine.ts';
import type { EdgeMetrics } from './edge-metrics.ts';
import type { HubConnection, CollectedStream } from './hub-connection.ts';
import { GenerationSender } from './generation-sender.ts';
import { createAheadOfSourceError, endOfGeneration, findPosition, readTransfers } from './generation-transfers.ts';
import { ChunkCompressor } from './packer.ts';
import type { SentStream } from './sent-stream.ts';
import { Stoppage, type StoppageParts } from './stoppage.ts';

export interface UpstreamParts extends StoppageParts {
  readonly clock: Clock;
  /** The last known position: the hub has stored all records before it. */
  readonly position: number;
  readonly compressor: Compressor;
  readonly metrics: EdgeMetrics;
}

const backoff: Backoff = { backoffMs: 250, backoffMaxMs: 10_000 };
/** Interval at which an idle edge checks that the hub still has all records. */
const idleCheckMs = 60_000;

/**
 * Sends one stream of an edge to one stream of its hub. `EdgeAgent` calls `connect` and `disconnect` as connections
 * come and go. The hub's *position* is the first local sequence that it has not stored. It keeps one for each
 * *generation*, which is the range of records that were appended during one opening of the local log.
 *
 * Each attempt (a run) fetches the hub's position, and then sends chunks from there, with several in flight. After an
 * error it backs off and starts a new run. Because the hub's position decides where a run starts, no record is lost or
 * stored twice.
 *
 * Invariants:
 * - `#position` changes only when the hub confirms a position. It moves back if the hub has lost records.
 * - Records from `#position` on are protected from retention until `release`, also while disconnected.
 * - Only the run of the current `#connectionId` continues.
 */
export class Upstream {
  readonly #stream: SentStream;
  readonly #parts: UpstreamParts;
  #requested: CollectedStream;
  #position: number;
  /** Wall-clock time since which the hub's position is unknown, or `undefined` while the transfer works. */
  #unknownSinceMs: number | undefined;
  #hub: HubConnection | undefined;
  /** Raises a health warning for errors that only an operator can fix. */
  readonly #stallWarning: Stoppage;
  /**
   * Set permanently if the hub reports a position beyond what this process has sent. Continuing from that position
   * would skip local records that the hub has never received, so nothing more is sent.
   */
  #hubAheadError: ClusterError | undefined;
  /** Upper bound on a valid position of the hub: no record from this sequence on has been sent. */
  #sentBefore: number;
  /** Incremented by each `connect` and `disconnect`, which invalidates the earlier runs. */
  #connectionId = 0;
  /** Closes the reader and the channel of the current run. */
  #close: () => void = () => undefined;
  #cancelTimer: CancelTimer = () => undefined;

  constructor(requested: CollectedStream, stream: SentStream, parts: UpstreamParts) {
    this.#requested = requested;
    this.#stream = stream;
    this.#parts = parts;
    // A crash can lose the tail of the local log after the hub has stored it. The newest generation then reuses
    // sequences below the saved position, and its records would be skipped. So start no later than at its first record.
    this.#position = Math.min(parts.position, stream.generations().at(-1)?.first ?? 1);
    this.#sentBefore = stream.next;
    this.#stallWarning = new Stoppage(
      `transfer of stream ${requested.stream} to ${requested.target} of the hub`,
      parts,
    );
    this.#unknownSinceMs = parts.clock.wallMs();
    stream.keepFrom(this.#position);
  }

  /** What the hub has requested: the local stream, the hub stream into which it is copied, and the topics. */
  get wanted(): CollectedStream {
    return this.#requested;
  }

  get position(): number {
    return this.#position;
  }

  /** Id of the log that this upstream reads. */
  get log(): string {
    return this.#stream.log;
  }

  async info(): Promise<UpstreamInfo> {
    const lag = await describeLag(this.#stream, this.#parts.clock, {
      target: this.#requested.target,
      position: this.#position,
      unknownSinceMs: this.#unknownSinceMs,
    });
    const stopped = this.#stallWarning.reason;
    return stopped === undefined ? lag : { ...lag, stopped };
  }

  /** Restarts the transfer on a connection. `requested` comes from the hub's current plan. */
  connect(hub: HubConnection, requested: CollectedStream): void {
    this.disconnect();
    this.#requested = requested;
    this.#hub = hub;
    void this.#run(hub, (this.#connectionId += 1), 0);
  }

  isConnectedTo(hub: HubConnection): boolean {
    return this.#hub === hub;
  }

  /** Lets retention delete the unsent records, because the hub no longer requests this stream. */
  release(): void {
    this.#stream.keepFrom(undefined);
    this.#stallWarning.end();
  }

  /** Stops sending. The unsent records stay protected from retention. */
  disconnect(): void {
    this.#connectionId += 1;
    this.#hub = undefined;
    this.#cancelTimer();
    this.#close();
    this.#unknownSinceMs ??= this.#parts.clock.wallMs();
  }

  /**
   * Makes one attempt, and schedules the next if it fails. `retries` counts the retries without progress, for the
   * backoff.
   */
  async #run(hub: HubConnection, connectionId: number, retries: number): Promise<void> {
    const { clock, logger } = this.#parts;
    const { stream, target } = this.#requested;
    let start = this.#position;
    try {
      if (this.#hubAheadError !== undefined) throw this.#hubAheadError;
      const position = await findPosition(this.#stream.generations(), (generation) => hub.position(target, generation));
      if (connectionId !== this.#connectionId) return;
      this.#confirm(position);
      start = position;
      this.#unknownSinceMs = undefined;
      const behind = this.#stream.next - position;
      if (behind > 0) logger.info('an edge sends what its hub missed', { stream, target, records: behind });
      else this.#stallWarning.end();
      await this.#transfer(hub, connectionId);
    } catch (error) {
      if (connectionId !== this.#connectionId) return;
      this.#unknownSinceMs ??= clock.wallMs();
      const text = 'records of an edge do not reach the hub; they are kept and sent again';
      // `report` raises the health warning and returns true if the error needs an operator. Only log the others.
      if (!this.#stallWarning.report(error)) logger.warn(text, { stream, target, error });
      const priorRetries = this.#position > start ? 0 : retries;
      const retryAt = after(
        clock.now(),
        retryPauseMs(clock, { budget: 'upstreams', pause: backoff }, error, priorRetries + 1),
      );
      this.#cancelTimer = clock.setTimer(retryAt, () => void this.#run(hub, connectionId, priorRetries + 1));
    }
  }

  /** Sends until the stream or the connection ends. */
  async #transfer(hub: HubConnection, connectionId: number): Promise<void> {
    const { clock, compressor, metrics } = this.#parts;
    const { topics, accepts = [] } = this.#requested;
    const generations = this.#stream.generations();
    const reader = this.#stream.read(this.#position, topics);
    const packer = accepts.includes(compressor.name) ? new ChunkCompressor(compressor, clock) : undefined;
    let sender: GenerationSender | undefined;
    const close = (): void => {
      reader.close();
      sender?.close();
    };
    const open = (generation: string): GenerationSender => {
      const end = endOfGeneration(generations, generation);
      const onStored = (position: number, bytes: number): void => {
        this.#confirm(Math.min(position, end));
        this.#stallWarning.end();
        metrics.sentBytes.add(bytes);
      };
      return new GenerationSender(generation, {
        channel: hub.open(this.#requested, generation),
        packer,
        onStored,
        onFailure: close,
      });
    };
    this.#close = close;
    const cancelChecks = this.#checkWhileIdle(hub, connectionId);
    try {
      for await (const transfer of readTransfers(reader, generations, this.#position)) {
        // `transfer.log` is the id of the generation to which the records belong. Each generation has its own channel,
        // and messages on different channels can overtake each other. So wait until the hub has stored the previous
        // generation before the next one is sent.
        if (sender?.generation !== transfer.log) await sender?.finish();
        if (connectionId !== this.#connectionId) return;
        if (sender?.generation !== transfer.log) sender = open(transfer.log);
        const lost = countLost(transfer);
        if (lost > 0) this.#reportLost(lost);
        this.#sentBefore = Math.max(this.#sentBefore, transfer.next);
        await sender.send(transfer);
      }
      throw sender?.failure ?? new ClusterError('unavailable', `stream ${this.#requested.stream} was closed`);
    } finally {
      cancelChecks();
      close();
    }
  }

  /**
   * Polls the hub's position while no records are sent, and restarts the transfer if the position has moved back. That
   * happens when the hub's stream is restored on another hub node: the connection stays up, so without polling the edge
   * would not notice the missing records until it sends the next one.
   */
  #checkWhileIdle(hub: HubConnection, connectionId: number): CancelTimer {
    const { clock, logger } = this.#parts;
    const { stream, target } = this.#requested;
    let previousPosition = this.#position;
    const check = async (confirmedPosition: number): Promise<void> => {
      const position = await findPosition(this.#stream.generations(), (generation) => hub.position(target, generation));
      if (position < confirmedPosition && connectionId === this.#connectionId) this.connect(hub, this.#requested);
    };
    return every(clock, idleCheckMs, () => {
      if (previousPosition === this.#position) {
        check(previousPosition).catch((error: unknown) =>
          logger.debug('the hub does not say how far it is', { stream, error }),
        );
      }
      previousPosition = this.#position;
    });
  }

  #reportLost(records: number): void {
    const { stream, target } = this.#requested;
    this.#parts.metrics.lostRecords.add(records);
    const text = 'an edge lost records before its hub had them: the disk or its limit was full, or damaged them';
    this.#parts.logger.error(text, { stream, target, records });
  }

  /** Adopts a position that the hub has reported. Throws if it is invalid, or beyond what was sent. */
  #confirm(position: number): void {
    const { stream } = this.#requested;
    if (!Number.isSafeInteger(position) || position < 1) {
      throw new ClusterError('protocol', `the hub says that it has stream ${stream} up to ${position}`);
    }
    if (position > this.#sentBefore) {
      this.#hubAheadError = createAheadOfSourceError(`stream ${stream}`, this.#sentBefore, position);
      throw this.#hubAheadError;
    }
    this.#position = position;
    this.#stream.keepFrom(position);
  }
}

/** Computes how much of a stream the hub has not stored. */
export async function describeLag(
  stream: SentStream,
  clock: Clock,
  progress: Pick<UpstreamInfo, 'target' | 'position' | 'unknownSinceMs'>,
): Promise<UpstreamInfo> {
  const { position } = progress;
  const waiting = Math.max(0, stream.next - position);
  const timeMs = waiting === 0 ? undefined : await stream.timeOf(position);
  return {
    ...progress,
    waiting,
    waitingBytes: stream.bytesFrom(position),
    oldestMs: timeMs === undefined ? 0 : Math.max(0, clock.wallMs() - timeMs),
  };
}

/** Counts the records in the gaps of a chunk, which no longer exist. */
function countLost({ batches }: Chunk): number {
  return batches.reduce((sum, batch) => sum + (batch.kind === 'gap' ? batch.next - batch.first : 0), 0);
}
