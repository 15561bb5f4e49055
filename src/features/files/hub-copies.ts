import type { CancelTimer, Clock } from '../../base/clock.js';
import { BoundedMap } from '../../base/collections/bounded-map.js';
import { ClusterError, readField } from '../../base/errors.js';
import { hashText } from '../../base/hash.js';
import { Listeners } from '../../base/listeners.js';
import type { Logger } from '../../base/logger.js';
import type { Secrets } from '../../base/secrets.js';
import { every } from '../../base/time/every.js';
import { retryPauseMs } from '../../base/time/retry.js';
import { createFairSerializer } from '../../base/time/serializer.js';
import { sleep, waitUntil } from '../../base/time/waiting.js';
import { majorityMs } from '../../base/time/cautious-time.js';
import type { NodeStreams } from '../../state/streams/api/engine.js';
import type { HubAccess } from '../edge/api/hub-files.js';
import { hubCopyStreamStart } from './api/hub-copy-streams.js';
import { ContentStream } from './content-stream.js';
import type { DiskReserve } from './disk-reserve.js';
import { canPass } from './files-caller.js';
import { Lanes } from './lanes.js';
import { checkTicket, createTicket, noContent, readTicket } from './tickets.js';
import { partBytes, type Seal } from './wires.js';

export interface HubCopiesParts {
  readonly self: string;
  readonly streams: NodeStreams;
  readonly hub: () => NonNullable<HubAccess['files']>;
  readonly bytesMax: number;
  readonly reserve: DiskReserve;
  readonly clock: Clock;
  readonly secrets: Secrets;
  readonly logger: Logger;
}

/** One cached file content. */
interface Copy {
  readonly content: string;
  readonly stream: ContentStream;
  readonly end: AbortController;
  readonly changes: Listeners<undefined>;
  size: number;
  /**
   * Metadata and signing key. For an incomplete entry from before a restart, it is missing until it is fetched from the
   * hub.
   */
  seal: Seal | undefined;
  /** Number of parts that may be served. The last part counts only once the checksum is verified. */
  ready: number;
  state: 'resting' | 'fetching' | 'complete';
  usedAtMs: number;
}

const copiesMax = 100;
const [roundMs, unusedMs] = [60_000, 7 * 86_400_000];
/** Time for which a device waits for a part, and the delay between two attempts to fetch it. */
const [partMs, retryMs] = [60_000, 2000];
/** Time for which a content that could not be stored is not fetched again. */
const refusalMs = 60_000;
/** Maximum number of tokens of unknown contents that wait to be checked at the hub: for one requester, and in total. */
const [askerQuestionsMax, questionsMax] = [1000, 10_000];

/**
 * On-disk cache of the hub's files on one edge node, so that a file crosses the link once however many devices download
 * it.
 *
 * `open` fetches the seal of an unknown content from the hub. The seal has the signing key, so later tokens (`ticket`)
 * are verified without the hub. The first `part` call starts the download, and each part is served as soon as it has
 * arrived.
 *
 * States of an entry:
 * - `resting`: incomplete, and no download is running.
 * - `fetching`: downloading. It resumes after a lost link while a device waits.
 * - `complete`: all parts are stored, and the hash is verified.
 *
 * The last part is never served before the hash is verified. The cache is limited by `bytesMax` and `copiesMax`, and
 * evicts the least recently used entries.
 */
export class HubCopies {
  readonly #parts: HubCopiesParts;
  readonly #copies = new Map<string, Copy>();
  /** Recent permanent download errors by content id. */
  readonly #refusals = new BoundedMap<string, { readonly error: unknown; readonly untilMs: number }>(copiesMax);
  readonly #inTurn = createFairSerializer();
  readonly #reads = new Lanes(4);
  /** Number of queued seal requests by requester. */
  readonly #questions = new Map<string, number>();
  #questionCount = 0;
  #stopRounds: CancelTimer | undefined;

  constructor(parts: HubCopiesParts) {
    this.#parts = parts;
  }

  /** Loads the entries from before a restart. */
  async start(): Promise<void> {
    const { streams, clock, logger } = this.#parts;
    for (const name of streams.local?.names().filter((one) => one.startsWith(hubCopyStreamStart)) ?? []) {
      const copy = this.#add(name.split('.')[1] ?? '', name);
      try {
        const { size, parts, seal } = await copy.stream.readEnd();
        Object.assign(copy, { size }, seal && { seal, ready: parts, state: 'complete' });
      } catch (error) {
        logger.warn('the copy of a file of the hub cannot be read, and is deleted', { stream: name, error });
        await this.#drop(copy);
      }
    }
    this.#stopRounds = every(clock, roundMs, () => void this.#tidy());
  }

  stop(): void {
    this.#stopRounds?.();
    for (const copy of this.#copies.values()) end(copy, new ClusterError('unavailable', 'this node of the edge stops'));
  }

  async open({ ticket: text, asker }: { readonly ticket: string; readonly asker: string }): Promise<Seal> {
    const { secrets, clock } = this.#parts;
    const ticket = readTicket(text);
    const seal = this.#copies.get(ticket.content)?.seal ?? (await this.#askInTurn(ticket.content, text, asker));
    checkTicket(secrets, ticket, seal.key, majorityMs(clock));
    this.#use(ticket.content);
    return seal;
  }

  async part({ content, index }: { readonly content: string; readonly index: number }): Promise<Uint8Array> {
    const copy = this.#use(content);
    const { signal } = copy.end;
    const isSettled = (): boolean => index < copy.ready || signal.aborted;
    if (copy.state === 'resting') void this.#fetch(copy);
    if (!(await waitUntil(this.#parts.clock, partMs, isSettled, (done) => copy.changes.add(done)))) {
      throw new ClusterError('unavailable', 'the hub has not sent this part of the file yet: try again');
    }
    signal.throwIfAborted();
    try {
      return await this.#reads.run(content, () => copy.stream.readPart(index));
    } catch (error) {
      // Drop the entry, so that the next request fetches it again.
      if (!canPass(error)) await this.#drop(copy);
      throw error;
    }
  }

  #use(content: string): Copy {
    const copy = this.#copies.get(content);
    if (copy === undefined) throw this.#findRefusal(content) ?? noContent();
    copy.usedAtMs = this.#parts.clock.now();
    return copy;
  }

  #findRefusal(content: string): ClusterError | undefined {
    const refusal = this.#refusals.get(content);
    if (refusal === undefined || this.#parts.clock.now() >= refusal.untilMs) return undefined;
    return ClusterError.from(refusal.error, 'internal');
  }

  /**
   * Fetches the seal of an unknown content. Only one request crosses the link at a time, with fair scheduling, so
   * invalid tokens cannot saturate the link, and delay a valid one from another requester by only one round trip.
   */
  async #askInTurn(content: string, ticket: string, asker: string): Promise<Seal> {
    const own = this.#questions.get(asker) ?? 0;
    if (
      own >= askerQuestionsMax ||
      (own > 0 && this.#questionCount >= questionsMax / 2) ||
      this.#questionCount >= questionsMax
    ) {
      throw new ClusterError('overloaded', 'too many unknown tickets wait for the hub: try again');
    }
    this.#count(asker, 1);
    try {
      return await this.#inTurn(asker, async () => this.#copies.get(content)?.seal ?? this.#admit(content, ticket));
    } finally {
      this.#count(asker, -1);
    }
  }

  #count(asker: string, change: number): void {
    const count = (this.#questions.get(asker) ?? 0) + change;
    this.#questionCount += change;
    if (count === 0) this.#questions.delete(asker);
    else this.#questions.set(asker, count);
  }

  async #admit(content: string, ticket: string): Promise<Seal> {
    const refusal = this.#findRefusal(content);
    if (refusal !== undefined) throw refusal;
    const seal = await this.#parts.hub().describe(ticket);
    if (!this.#copies.has(content)) {
      await this.#makeSpace(seal);
      await this.#parts.reserve.check(seal.size);
    }
    const name = `${hubCopyStreamStart}${content}.${hashText(this.#parts.self) >>> 0}`;
    Object.assign(this.#copies.get(content) ?? this.#add(content, name), { seal, size: seal.size });
    return seal;
  }

  #add(content: string, name: string): Copy {
    const { streams, clock } = this.#parts;
    const copy: Copy = {
      content,
      stream: new ContentStream(streams, name),
      end: new AbortController(),
      changes: new Listeners(),
      size: 0,
      seal: undefined,
      ready: 0,
      state: 'resting',
      usedAtMs: clock.now(),
    };
    this.#copies.set(content, copy);
    return copy;
  }

  /** Evicts the least recently used entries. Those in use stay, or two files would evict each other repeatedly. */
  async #makeSpace({ name, size }: Seal): Promise<void> {
    const { bytesMax, clock } = this.#parts;
    const copies = [...this.#copies.values()].toSorted((left, right) => left.usedAtMs - right.usedAtMs);
    while (copies.length >= copiesMax || copies.reduce((sum, copy) => sum + copy.size, size) > bytesMax) {
      const oldest = copies.shift();
      if (size > bytesMax || oldest === undefined || clock.now() - oldest.usedAtMs < partMs) {
        const text = `the edge has no space for file ${name} of its hub: raise the option files.hubMax`;
        throw new ClusterError(size > bytesMax ? 'too-large' : 'overloaded', text);
      }
      await this.#drop(oldest);
    }
  }

  /** Downloads a content. Resumes after a lost link for as long as a device waits. */
  async #fetch(copy: Copy): Promise<void> {
    const { clock, logger } = this.#parts;
    copy.state = 'fetching';
    const hasEnded = (): boolean => copy.end.signal.aborted;
    while (copy.seal !== undefined && !hasEnded() && clock.now() - copy.usedAtMs <= partMs) {
      try {
        return await this.#transfer(copy, copy.seal);
      } catch (error) {
        if (hasEnded()) return;
        if (canPass(error)) {
          logger.debug('the transfer of a file from the hub was interrupted', { file: copy.seal.name, error });
          await sleep(clock, retryPauseMs(clock, { budget: 'files', pause: retryMs }, error));
        } else {
          logger.warn('a file of the hub could not be fetched', { file: copy.seal.name, error });
          this.#refusals.set(copy.content, { error, untilMs: clock.now() + refusalMs });
          await this.#drop(copy, error);
        }
      }
    }
    copy.state = 'resting';
  }

  async #transfer(copy: Copy, seal: Seal): Promise<void> {
    const { stream, changes } = copy;
    const count = Math.ceil(seal.size / partBytes);
    const show = (ready: number): void => {
      copy.ready = ready;
      changes.tell(undefined);
    };
    await stream.create({ copies: 1 });
    let from = Math.min(count, await stream.countRecords());
    show(Math.min(from, count - 1));
    const wanted = { ticket: this.#createTicket(copy, seal), from };
    for await (const part of from < count ? this.#parts.hub().read(wanted, copy.end.signal) : []) {
      await this.#parts.reserve.append(stream, from, [part]);
      from += 1;
      show(Math.min(from, count - 1));
    }
    if ((await stream.measure()).sha256 !== seal.sha256) {
      throw new ClusterError('damaged', `file ${seal.name} has come from the hub with another SHA-256`);
    }
    await stream.append(count, [seal]);
    copy.state = 'complete';
    show(count);
  }

  #createTicket({ content }: Copy, { key }: Seal): string {
    return createTicket(this.#parts.secrets, content, key, this.#parts.clock.wallMs() + unusedMs);
  }

  /** Deletes the unused entries, and those in use whose file the hub has replaced or removed. */
  async #tidy(): Promise<void> {
    const { clock, logger } = this.#parts;
    for (const copy of this.#copies.values()) {
      const idleMs = clock.now() - copy.usedAtMs;
      try {
        if (idleMs >= unusedMs) await this.#drop(copy);
        else if (idleMs <= roundMs && copy.seal) await this.#parts.hub().describe(this.#createTicket(copy, copy.seal));
      } catch (error) {
        if (readField(error, 'code') === 'not-found') await this.#drop(copy);
        else logger.debug('the hub did not say whether it still has a file', { error });
      }
    }
  }

  async #drop(copy: Copy, why: unknown = noContent()): Promise<void> {
    if (this.#copies.get(copy.content) !== copy) return;
    this.#copies.delete(copy.content);
    end(copy, why);
    await copy.stream.remove().catch((error: unknown) => {
      const text = 'the copy of a file of the hub could not be deleted: remove its stream';
      this.#parts.logger.warn(text, { stream: copy.stream.name, error });
    });
  }
}

function end(copy: Copy, why: unknown): void {
  copy.end.abort(why);
  copy.changes.tell(undefined);
}
