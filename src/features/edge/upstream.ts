import { after, type CancelTimer, type Clock } from '../../core/clock.js';
import { ClusterError } from '../../core/errors.js';
import type { Logger } from '../../core/logger.js';
import type { Random } from '../../core/random.js';
import { type Backoff, retryDelayMs } from '../../core/time/backoff.js';
import type { Compressor } from '../../io/codec/compressor.js';
import type { UpstreamInfo } from '../../state/streams/api.js';
import { type Chunk, chunkToBytes, type LogSource } from '../../state/streams/api/engine.js';
import type { EdgeMetrics } from './edge-metrics.js';
import type { HubConnection, PartLine, WantedStream } from './hub-connection.js';
import { Packer } from './packer.js';
import { SendWindow } from './send-window.js';
import type { SentStream } from './sent-stream.js';

/** What an upstream needs. */
export interface UpstreamParts {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** The hub has everything before it, as far as this edge remembers. */
  readonly position: number;
  readonly compressor: Compressor;
  readonly metrics: EdgeMetrics;
}

/** One try to send a stream over one connection. */
interface Sending {
  readonly line: PartLine;
  readonly window: SendWindow;
  readonly packer: Packer | undefined;
}

const backoff: Backoff = { backoffMs: 250, backoffMaxMs: 10_000 };

/**
 * Sends one stream to the hub: asks where the hub is, then sends chunk after chunk, several at once. A chunk counts as sent when the hub has stored it.
 * The next life of the connection begins with the question again, so nothing is lost and nothing is stored twice.
 */
export class Upstream {
  readonly #stream: SentStream;
  readonly #parts: UpstreamParts;
  #wanted: WantedStream;
  #position: number;
  #unknownSinceMs: number | undefined;
  #hub: HubConnection | undefined;
  #round = 0;
  #close: () => void = () => undefined;
  #cancelTimer: CancelTimer = () => undefined;

  constructor(wanted: WantedStream, stream: SentStream, parts: UpstreamParts) {
    this.#wanted = wanted;
    this.#stream = stream;
    this.#parts = parts;
    this.#position = parts.position;
    this.#unknownSinceMs = parts.clock.wallMs();
    stream.keepFrom(parts.position);
  }

  get wanted(): WantedStream {
    return this.#wanted;
  }

  get position(): number {
    return this.#position;
  }

  /** The log that this upstream reads. */
  get log(): string {
    return this.#stream.log;
  }

  async info(): Promise<UpstreamInfo> {
    return describeLag(this.#stream, this.#parts.clock, {
      target: this.#wanted.target,
      position: this.#position,
      unknownSinceMs: this.#unknownSinceMs,
    });
  }

  /** Begins over a new connection. `wanted` is what the hub says now. */
  connect(hub: HubConnection, wanted: WantedStream): void {
    this.disconnect();
    this.#wanted = wanted;
    this.#hub = hub;
    void this.#run(hub, (this.#round += 1), 0);
  }

  isConnectedTo(hub: HubConnection): boolean {
    return this.#hub === hub;
  }

  /** The hub does not collect this stream any more. */
  release(): void {
    this.#stream.keepFrom(undefined);
  }

  /** The connection is gone. */
  disconnect(): void {
    this.#round += 1;
    this.#hub = undefined;
    this.#cancelTimer();
    this.#close();
    this.#unknownSinceMs ??= this.#parts.clock.wallMs();
  }

  async #run(hub: HubConnection, round: number, pauses: number): Promise<void> {
    const { clock, random, logger } = this.#parts;
    const { stream, target } = this.#wanted;
    let start = this.#position;
    try {
      const position = await hub.position(target, this.#stream.log);
      if (round !== this.#round) return;
      this.#confirm(position);
      start = position;
      this.#unknownSinceMs = undefined;
      const behind = this.#stream.next - position;
      if (behind > 0) logger.info('an edge sends what its hub missed', { stream, target, records: behind });
      await this.#transfer(hub, round);
    } catch (error) {
      if (round !== this.#round) return;
      this.#unknownSinceMs ??= clock.wallMs();
      const text = 'records of an edge do not reach the hub; they are kept and sent again';
      logger.warn(text, { stream, target, error });
      const earlier = this.#position > start ? 0 : pauses;
      const retryAt = after(clock.now(), retryDelayMs(backoff, earlier, random));
      this.#cancelTimer = clock.setTimer(retryAt, () => void this.#run(hub, round, earlier + 1));
    }
  }

  /** Sends until the stream or the connection ends. */
  async #transfer(hub: HubConnection, round: number): Promise<void> {
    const { clock, compressor } = this.#parts;
    const { topics, accepts = [] } = this.#wanted;
    const line = hub.open(this.#wanted, this.#stream.log);
    const reader = this.#stream.read(this.#position, topics);
    const window = new SendWindow();
    const packer = accepts.includes(compressor.name) ? new Packer(compressor, clock) : undefined;
    const close = (): void => {
      reader.close();
      window.close();
      line.close();
    };
    this.#close = close;
    const receiving = this.#receive({ line, window, packer }, round).finally(close);
    try {
      await Promise.all([receiving, this.#send({ line, window, packer }, reader)]);
    } finally {
      close();
    }
  }

  async #send({ line, window, packer }: Sending, reader: LogSource): Promise<void> {
    let from = this.#position;
    for (let chunk = await reader.next(); chunk !== undefined; chunk = await reader.next()) {
      const lost = countLost(chunk);
      if (lost > 0) this.#reportLost(lost);
      const bytes = chunkToBytes(chunk);
      const part = packer === undefined ? { chunk: bytes } : await packer.pack(bytes);
      if (window.isEmpty) packer?.begin();
      if (!(await window.enter(chunk.next, part.chunk.length))) return;
      line.send({ from, ...part });
      from = chunk.next;
    }
  }

  async #receive({ line, window, packer }: Sending, round: number): Promise<void> {
    for await (const position of line.positions) {
      if (round !== this.#round) return;
      this.#confirm(position);
      const bytes = window.leave(position);
      packer?.stored(bytes);
      this.#parts.metrics.sentBytes.add(bytes);
    }
    if (round === this.#round) throw new ClusterError('unavailable', 'the hub ended the transfer');
  }

  #reportLost(records: number): void {
    const { stream, target } = this.#wanted;
    this.#parts.metrics.lostRecords.add(records);
    const text = 'an edge lost records before its hub had them: the disk or its limit was full, or damaged them';
    this.#parts.logger.error(text, { stream, target, records });
  }

  #confirm(position: number): void {
    if (!Number.isSafeInteger(position) || position < 1 || position > this.#stream.next) {
      const text = `the hub says that it has stream ${this.#wanted.stream} up to ${position}, and its next record is ${this.#stream.next}`;
      throw new ClusterError('conflict', text);
    }
    this.#position = position;
    this.#stream.keepFrom(position);
  }
}

/** Says how much of a stream the hub has not stored. */
export async function describeLag(
  stream: SentStream,
  clock: Clock,
  known: Pick<UpstreamInfo, 'target' | 'position' | 'unknownSinceMs'>,
): Promise<UpstreamInfo> {
  const { position } = known;
  const waiting = Math.max(0, stream.next - position);
  const timeMs = waiting === 0 ? undefined : await stream.timeOf(position);
  return {
    ...known,
    waiting,
    waitingBytes: stream.bytesFrom(position),
    oldestMs: timeMs === undefined ? 0 : Math.max(0, clock.wallMs() - timeMs),
  };
}

/** Records that a reader does not get because they are not there any more. */
function countLost({ batches }: Chunk): number {
  return batches.reduce((sum, batch) => sum + (batch.kind === 'gap' ? batch.next - batch.first : 0), 0);
}
