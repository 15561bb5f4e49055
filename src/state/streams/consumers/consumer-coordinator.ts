import { after, type Clock } from '../../../base/clock.ts';
import { markAsMayHaveRun, ClusterError, errorText } from '../../../base/errors.ts';
import { Listeners } from '../../../base/listeners.ts';
import type { Logger } from '../../../base/logger.ts';
import { Alarm } from '../../../base/time/alarm.ts';
import { retryPauseMs } from '../../../base/time/retry.ts';
import { waitUntil } from '../../../base/time/waiting.ts';
import type { NodeHealth } from '../../../host/node-health.ts';
import { type ConsumerEffects, ConsumerMachine, type ConsumerState } from '../machine/consumer-machine.ts';
import {
  bytesToConsumerState,
  bytesToNotes,
  consumerStateToBytes,
  notesKey,
  notesToBytes,
  reasonsKey,
  reasonsToBytes,
  withReasons,
} from '../machine/consumer-state.ts';
import type { Log, RecordBatch } from '../../../io/storage/log.ts';
import type { StateTable } from '../../../io/storage/state-store.ts';
import type { ConsumerInfo } from '../api.ts';
import { type ConsumerSettings, consumerSubject, type StoredSettings, toRules } from './consumer-options.ts';
import { EarlierTopics } from './earlier-topics.ts';
import { MemberOptions } from './member-options.ts';
import { createVersionFilter, headerToVersion, type MemberVersion } from './member-version.ts';
import { ConsumerReader, type OpenRecord, recordsToBatch } from './consumer-reader.ts';
import type { Reading } from '../limited-series.ts';
import { findRecordTime } from '../record-time.ts';
import type { StreamState } from '../stream-context.ts';
import type { StreamCounts } from '../stream-counts.ts';
import type { MemberPort, MemberSink, Settlement } from '../stream-host.ts';
import type { TopicFilter } from '../topic-filter.ts';

/** Appends an event that could not be handled to the dead-letter stream. */
export type DeadLetterWriter = (
  record: RecordBatch,
  why: { readonly attempt: number; readonly reason: string },
) => Promise<void>;

/** The dependencies that a consumer gets from the leader of its stream. */
export interface ConsumerParts {
  readonly name: string;
  readonly stream: string;
  readonly log: Log;
  /**
   * Reads like `log`, but waits at corrupt records while a node that may have them is offline. Only replicated streams
   * have it.
   */
  readonly patientLog?: Pick<Log, 'read'> | undefined;
  /** Returns the consumer's stored options. */
  readonly settings: () => StoredSettings;
  /** Replaces the stored options with those of a program. Throws if the write fails. */
  readonly changeSettings: (given: ConsumerSettings) => void;
  readonly filter: TopicFilter | undefined;
  /** Sequence at which a new consumer starts. */
  readonly start: number;
  readonly store: StreamState;
  /** The table with the stored states of all consumers of this stream. */
  readonly states: StateTable;
  readonly writeDeadLetter: DeadLetterWriter;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Raises the health warnings of this node. */
  readonly concerns: NodeHealth;
  readonly counts: StreamCounts;
  /** Returns true if the stream is replicated, and its leader cannot store changes in time. */
  readonly isLeaderImpaired: () => boolean;
  /** Called each time the consumer's state has been stored, so its position may have advanced. */
  readonly onPosition: () => void;
}

/**
 * Runs one consumer on the leader of its stream. `HostedStream` creates it, and programs on any node `join` it as
 * members, which share its events. A member _settles_ an event by reporting it as done, to be retried, or given up. An
 * event is _open_ from when it is read until it is finished. Each delivery is an _attempt_, and after too many the
 * event goes to the dead-letter stream.
 *
 * `ConsumerMachine` decides which member gets which event. This class is its driver: it reads the log, sends
 * deliveries, applies settlements, stores the state and writes dead letters. Changes are batched into one `#run` per
 * turn of the event loop.
 *
 * Deliveries are suspended:
 * - while the attempt count of an event that may crash this process is being stored (`#isStoringAttempts`);
 * - while the state cannot be stored (`#endPause`), which is retried;
 * - from `finishDeliveries` on (`#finishListeners`), while members can still settle;
 * - for good after `stop` or `discard` (`#isStopped`).
 *
 * Delivery is at least once. `settle` resolves only when the new state is stored, and an event is finished as a dead
 * letter only after the dead-letter stream has it. An orderly stop awaits the writes in progress, and stores the
 * reasons of the letters that the next leader must still write.
 */
export class ConsumerCoordinator {
  readonly name: string;
  /** True if the stored position was beyond the end of the stream, and was moved back. */
  readonly wasAhead: boolean;
  readonly #parts: ConsumerParts;
  readonly #machine: ConsumerMachine;
  readonly #reader: ConsumerReader;
  readonly #options: MemberOptions;
  readonly #members = new Map<number, Member>();
  readonly #effects: ConsumerEffects = {
    deliver: (member, sequence, attempt) => this.#bufferDelivery(member, sequence, attempt),
    deadLetter: (sequence, attempt, reason, hasCrashed) => {
      this.#isDirty = true;
      void this.#deadLetter(sequence, attempt, reason, hasCrashed);
    },
    forget: (sequence) => void this.#reader.records.delete(sequence),
  };
  /** Cached append time of the oldest unfinished event. `timeMs` is 0 while it is unknown. */
  #oldest: { readonly sequence: number; readonly timeMs: number } = { sequence: 0, timeMs: 0 };
  #lastMemberId = 0;
  #isReading = false;
  /** True while a `#run` is scheduled for the end of this turn of the event loop. */
  #isRunScheduled = false;
  /** True if the state has changes that still have to be saved. */
  #isDirty = false;
  /**
   * True if the state table has a row with this consumer's *notes*: the crash counts and remaining retry delays of its
   * open events.
   */
  #hasNotes: boolean;
  /** True if the state table has a row with the reasons of dead letters that are still to be written. */
  #hasReasons: boolean;
  /** True while deliveries wait for their attempts to be stored. */
  #isStoringAttempts = false;
  #isStopped = false;
  /** Number of `#store` calls in progress. */
  #storesInProgress = 0;
  /** Number of dead letters that are being written. */
  #deadLettersInProgress = 0;
  /** Notifies the waits of `finishDeliveries`. Once it is set, nothing more is delivered. */
  #finishListeners: Listeners<void> | undefined;
  /** The wait for the last dead letters. Once it is set, further ones are left to the next leader. */
  #lastDeadLetters: Promise<unknown> | undefined;
  /** A resettable timer that calls `#run` at the next retry or acknowledgement deadline. */
  readonly #alarm: Alarm;
  /**
   * Set while the position cannot be stored, and ends that pause. Nothing is delivered during it: no settlement could
   * be stored, so each event would be redelivered until its attempts are used up.
   */
  #endPause: (() => void) | undefined;
  /** Clears the warning that the stream cannot be read. Set while that warning is raised. */
  #clearReadWarning: (() => void) | undefined;
  /** Earliest time for the next read after a failed one. */
  #nextReadAtMs = 0;
  /** Clears the warning that an event cannot be appended to the dead-letter stream. */
  #clearDeadLetterWarning: (() => void) | undefined;
  /** The warning that an event waits for a member with a later version. */
  #upgradeWarning: { readonly sequence: number; readonly version: string; readonly clear: () => void } | undefined;

  constructor(parts: ConsumerParts) {
    this.name = parts.name;
    this.#parts = parts;
    this.#alarm = new Alarm(parts.clock, () => this.#run());
    this.#options = new MemberOptions(parts.clock, parts.settings, (given) => this.#changeSettings(given));
    const stored = parts.states.get(parts.name);
    const savedState = stored === undefined ? { position: parts.start, open: [] } : bytesToConsumerState(stored);
    if (savedState === undefined) {
      throw new ClusterError(
        'damaged',
        `the position of consumer ${parts.name} of stream ${parts.stream} cannot be read`,
      );
    }
    // A power failure can lose records that the consumer has already handled. New records reuse their sequences.
    const end = parts.log.next;
    const isAhead = savedState.position > end;
    this.wasAhead = isAhead;
    const state = isAhead
      ? { position: end, open: savedState.open.filter(({ sequence }) => sequence < end) }
      : savedState;
    const storedNotes = parts.states.get(notesKey(parts.name));
    this.#hasNotes = storedNotes !== undefined;
    const settings = parts.settings();
    // If the consumer's `topics` were changed, it has rewound to pick up the new ones. `earlier` records how far it had
    // got on its former topics, so that their events are not delivered again.
    const earlier = settings.earlier && new EarlierTopics(settings.earlier);
    const open = [...(earlier?.open ?? []), ...state.open];
    const notes = storedNotes === undefined ? [] : bytesToNotes(storedNotes, open, parts.clock.wallMs());
    const reasons = parts.states.get(reasonsKey(parts.name));
    this.#hasReasons = reasons !== undefined;
    const opening = { now: this.#now(), notes: reasons === undefined ? notes : withReasons(notes, reasons), end };
    this.#machine = new ConsumerMachine(toRules(settings), state.position, opening);
    this.#reader = new ConsumerReader(
      parts.patientLog ?? parts.log,
      { filter: parts.filter, earlier },
      state,
      (gap) => {
        const { stream, name: consumer, logger, counts } = parts;
        const { first: from, next: to, reason } = gap;
        counts.missed += to - from;
        logger.warn('a consumer misses events', { stream, consumer, from, to, reason });
      },
    );
    if (stored === undefined || isAhead) this.#save();
  }

  /** The state from which the consumer would resume if its leader stopped now. */
  get state(): ConsumerState {
    return this.#reader.withUnreadEvents(this.#machine.state());
  }

  /** The lowest unfinished sequence. All events before it are finished. */
  get position(): number {
    const { position, open } = this.state;
    return open.reduce((min, { sequence }) => Math.min(min, sequence), position);
  }

  /** True if the consumer has no members, and none is likely to rejoin. */
  get isVacant(): boolean {
    return this.#options.isVacant;
  }

  async info(): Promise<ConsumerInfo> {
    await this.#findOldest();
    const { redelivered, deadLettered, inFlight } = this.#machine;
    return {
      name: this.name,
      position: this.position,
      pending: this.#pending,
      inFlight,
      oldestMs: this.#oldestMs,
      redelivered,
      deadLettered,
      members: this.#members.size,
      ...(this.#upgradeWarning && { awaitedVersion: this.#upgradeWarning.version }),
    };
  }

  /**
   * Returns the values for the metrics. If the oldest event is not in memory, its age appears only in the next call.
   */
  sampleMetrics(): Reading<'stream' | 'consumer'> {
    void this.#findOldest();
    const { delivered, redelivered, deadLettered } = this.#machine;
    return {
      labels: { stream: this.#parts.stream, consumer: this.name },
      source: this.#machine,
      events: { delivered, redelivered, deadLettered },
      values: { waiting: this.#pending, oldestMs: this.#oldestMs },
    };
  }

  /** Adds a member, whose program has the options `memberSettings`. `sink` receives its events. */
  join(sink: MemberSink, memberSettings: ConsumerSettings, version?: MemberVersion): MemberPort {
    const removeOptions = this.#options.add(memberSettings);
    const id = (this.#lastMemberId += 1);
    this.#members.set(id, { sink, records: [], attempts: [] });
    if (version !== undefined) this.#machine.setFilter(id, createVersionFilter(version));
    return {
      request: (count) => {
        this.#machine.addCredit(id, count);
        this.#scheduleRun();
      },
      settle: (settlements) => this.settle(settlements, id),
      leave: (isSettled) => {
        if (!this.#members.delete(id)) return;
        removeOptions();
        // `isSettled` means that the program has settled every event that it received. The others that are in flight
        // never reached it, so hand them back without counting an attempt.
        const unseen = isSettled === true ? this.#machine.listInFlight(id) : [];
        for (const sequence of unseen) this.#settleOne({ kind: 'later', sequence, isStopping: true }, id);
        this.#isDirty ||= this.#machine.listInFlight(id).length > 0;
        this.#machine.leave(this.#now(), id, this.#effects);
        this.#scheduleRun();
      },
    };
  }

  /** Applies settlements. Resolves when the resulting state is stored. */
  settle(settlements: readonly Settlement[], member?: number): Promise<void> {
    // After a stop, the stored position may belong to a new consumer with this name.
    if (this.#isStopped) return Promise.reject(new ClusterError('unavailable', `consumer ${this.name} was stopped`));
    for (const settlement of settlements) this.#settleOne(settlement, member);
    this.#scheduleRun();
    return this.#isDirty ? this.#store() : Promise.resolve();
  }

  /**
   * Prepares for `stop`: ends deliveries and waits until the members have settled their events, which the next leader
   * would otherwise redeliver. Even without a timeout, it waits for the dead letters that are being written, which the
   * next leader would otherwise write again. An impaired leader skips that wait, because it could not store the result.
   */
  async finishDeliveries(timeoutMs: number): Promise<void> {
    const listeners = (this.#finishListeners ??= new Listeners());
    const wait = (ms: number, isDone: () => boolean): Promise<boolean> =>
      waitUntil(
        this.#parts.clock,
        ms,
        () => this.#isStopped || isDone(),
        (check) => listeners.add(check),
      );
    if (timeoutMs > 0) await wait(timeoutMs, () => this.#machine.inFlight === 0 && this.#storesInProgress === 0);
    const mayStop = (): boolean => this.#deadLettersInProgress === 0 || this.#parts.isLeaderImpaired();
    await (this.#lastDeadLetters ??= wait(deadLetterWaitMs, mayStop));
  }

  /** Saves the state and stops the consumer on this leader. The members get `error` as the reason. */
  stop(error: ClusterError): void {
    if (this.#isStopped) return;
    try {
      if (this.#isDirty || this.#hasNotes) this.#save(true);
    } catch (cause) {
      const { logger, stream } = this.#parts;
      logger.warn('the position of a consumer was not stored, so events come again', {
        stream,
        consumer: this.name,
        error: cause,
      });
    }
    this.discard(error);
  }

  /** Like `stop`, but stores nothing. Used when the position was replaced or deleted. */
  discard(error: ClusterError): void {
    this.#isStopped = true;
    this.#alarm.stop();
    this.#options.stop();
    this.#reader.close();
    this.#endPause?.();
    this.#clearReadWarning?.();
    this.#clearDeadLetterWarning?.();
    this.#upgradeWarning?.clear();
    for (const { sink } of this.#members.values()) sink.end(error);
    this.#members.clear();
    this.#finishListeners?.tell();
  }

  get #pending(): number {
    return Math.max(0, this.#parts.log.next - this.#machine.readPosition) + this.#machine.open;
  }

  get #oldestMs(): number {
    const { sequence, timeMs } = this.#oldest;
    return sequence === this.position && timeMs > 0 ? Math.max(0, this.#parts.clock.wallMs() - timeMs) : 0;
  }

  /**
   * Updates `#oldest` with the append time of the oldest unfinished event. The record is read from disk if it is not in
   * memory yet.
   */
  async #findOldest(): Promise<void> {
    const { position } = this;
    const { log, logger, stream } = this.#parts;
    const isKnown = this.#oldest.sequence === position && this.#oldest.timeMs > 0;
    if (isKnown || position >= log.end || this.#isStopped) return;
    const record = this.#reader.records.get(position);
    this.#oldest = { sequence: position, timeMs: record?.batch.timeMs ?? 0 };
    if (record !== undefined) return;
    try {
      const timeMs = (await findRecordTime(log, position)) ?? 0;
      if (this.#oldest.sequence === position) this.#oldest = { sequence: position, timeMs };
    } catch (error) {
      logger.info('the age of an event is not known', { stream, consumer: this.name, sequence: position, error });
    }
  }

  #changeSettings(newSettings: ConsumerSettings): void {
    const { changeSettings, settings, logger, stream } = this.#parts;
    try {
      changeSettings(newSettings);
    } catch (error) {
      logger.warn('a consumer cannot store its new options; it is retried', { stream, consumer: this.name, error });
      return;
    }
    this.#machine.setRules(toRules(settings()));
    this.#scheduleRun();
  }

  /**
   * Passes one settlement to the machine: `working` extends the event's deadline, `later` retries it (or with
   * `isStopping` hands it back without counting the attempt), `never` makes it a dead letter, and `done` finishes it,
   * with `upTo` together with all earlier events.
   */
  #settleOne(settlement: Settlement, member: number | undefined): void {
    const { sequence } = settlement;
    const machine = this.#machine;
    if (settlement.kind === 'working') {
      machine.stillWorking(this.#now(), sequence);
      // With `beginsTurn`, the member reports that its exclusive turn (see `join`) begins. Only now does the attempt
      // count, and it must be stored.
      if (settlement.beginsTurn === true && machine.beginTurn(sequence, member)) this.#isDirty = true;
      return;
    }
    this.#isDirty = true;
    if (settlement.kind === 'later' && settlement.isStopping === true) machine.giveBack(sequence, member);
    else if (settlement.kind === 'later') machine.later(this.#now(), sequence, settlement, this.#effects);
    else if (settlement.kind === 'never') machine.never(sequence, settlement.reason, this.#effects);
    else if (settlement.upTo === true) {
      const last = Math.min(sequence, this.#parts.log.next - 1);
      this.#reader.skipTo(last + 1);
      machine.doneUpTo(last, this.#effects);
    } else machine.done(sequence, this.#effects);
  }

  /**
   * Writes the state and its notes. Normally the notes count a crash in advance for suspect events in flight, because a
   * crash would leave no chance to record it. `isOrderlyStop` omits that.
   *
   * The reasons of pending dead letters are long, and each save would rewrite them all, so only a stop creates their
   * row. The next leader then keeps it up to date until it is empty.
   */
  #save(isOrderlyStop = false): void {
    const { states, clock } = this.#parts;
    const notes = this.#machine.notes(this.#now(), isOrderlyStop);
    const reasons = isOrderlyStop || this.#hasReasons ? reasonsToBytes(notes) : undefined;
    if (reasons !== undefined) states.put(reasonsKey(this.name), reasons);
    else if (this.#hasReasons) states.delete(reasonsKey(this.name));
    this.#hasReasons = reasons !== undefined;
    if (notes.length > 0) states.put(notesKey(this.name), notesToBytes(notes, clock.wallMs()));
    else if (this.#hasNotes) states.delete(notesKey(this.name));
    this.#hasNotes = notes.length > 0;
    states.put(this.name, consumerStateToBytes(this.state));
    this.#isDirty = false;
  }

  async #store(): Promise<void> {
    this.#storesInProgress += 1;
    try {
      this.#save();
      await this.#parts.store.stored();
    } catch (cause) {
      const error = ClusterError.from(cause, 'disk-failed');
      this.#isDirty = true;
      this.#pause(error);
      // The events stay finished in memory, and a retry stores that.
      throw markAsMayHaveRun(error);
    } finally {
      this.#storesInProgress -= 1;
      // Finish in the next turn, so that the member gets its response before the consumer stops.
      if (this.#finishListeners !== undefined) this.#scheduleRun();
    }
    this.#parts.onPosition();
  }

  #pause(error: ClusterError): void {
    if (this.#isStopped || this.#endPause !== undefined) return;
    const { clock } = this.#parts;
    const clear = this.#raiseWarning('cannot store its position', error);
    const alarm = new Alarm(clock, () => void this.#retryStore(alarm));
    alarm.set(this.#now() + retryMs);
    this.#endPause = () => {
      alarm.stop();
      clear();
      this.#endPause = undefined;
      this.#scheduleRun();
    };
  }

  async #retryStore(alarm: Alarm): Promise<void> {
    try {
      await this.#store();
      this.#endPause?.();
    } catch {
      // The warning that `#pause` raised already reports the cause.
      alarm.set(this.#now() + retryMs);
    }
  }

  #raiseWarning(problem: string, error: ClusterError): () => void {
    const { concerns: health, logger, stream } = this.#parts;
    logger.warn(`a consumer ${problem}; it is retried`, { stream, consumer: this.name, error });
    return health.raise({
      kind: 'stopped',
      subject: consumerSubject(stream, this.name),
      message: `The consumer ${problem}: ${error.message}`,
      remedy: 'Check the disks of the nodes that keep the stream. The consumer resumes automatically.',
    });
  }

  /** Schedules `#run`, so that all changes in one turn of the event loop lead to one round of deliveries. */
  #scheduleRun(): void {
    if (this.#isRunScheduled || this.#isStopped) return;
    this.#isRunScheduled = true;
    this.#parts.clock.afterTurn(() => {
      this.#isRunScheduled = false;
      this.#run();
    });
  }

  /** Runs one round: expires deadlines, feeds events from the log to the machine, and sends its deliveries. */
  #run(): void {
    if (this.#finishListeners !== undefined) {
      this.#finishListeners.tell();
      return;
    }
    if (this.#isStopped || this.#isStoringAttempts || this.#endPause !== undefined) return;
    const now = this.#now();
    this.#machine.tick(now, this.#effects);
    if (this.#reader.offer(this.#machine)) void this.#readMore();
    // `deliver` returns true if the attempts must be stored before the events are sent.
    if (this.#machine.deliver(now, this.#effects)) void this.#storeAndSend();
    else this.#flushDeliveries();
    this.#updateUpgradeWarning();
  }

  #updateUpgradeWarning(): void {
    const parked = this.#machine.firstParked;
    const previous = this.#upgradeWarning;
    if (parked?.sequence === previous?.sequence) return;
    previous?.clear();
    this.#upgradeWarning = undefined;
    if (parked?.version === undefined) return;
    const { concerns, logger, stream } = this.#parts;
    const { sequence } = parked;
    const version = headerToVersion(parked.version);
    if (version !== previous?.version) {
      const text = 'a consumer waits for a program that knows the version of an event: upgrade it';
      logger.warn(text, { stream, consumer: this.name, sequence, version });
    }
    const clear = concerns.raise({
      kind: 'stopped',
      check: 'version',
      subject: `the version of ${consumerSubject(stream, this.name)}`,
      message: `Event ${sequence} has version ${version}, which no program of the consumer knows. It waits, and so do later events of its key.`,
      remedy: `Start a program of the consumer with version ${version} of the event. It resumes automatically.`,
    });
    this.#upgradeWarning = { sequence, version, clear };
  }

  #flushDeliveries(): void {
    for (const member of this.#members.values()) flush(member, this.#machine);
    this.#alarm.set(this.#machine.nextMs);
  }

  /** Stores the attempt before the delivery, so that it counts even if the handler crashes this process. */
  async #storeAndSend(): Promise<void> {
    this.#isStoringAttempts = true;
    try {
      await this.#store();
    } catch {
      // The warning that `#pause` raised reports the cause. The attempts are already counted in memory, so deliver
      // anyway.
    }
    this.#isStoringAttempts = false;
    // The write has used up part of the deadlines of the buffered events, so restart them.
    for (const { records } of this.#members.values()) {
      for (const { sequence } of records) this.#machine.stillWorking(this.#now(), sequence);
    }
    this.#flushDeliveries();
    this.#scheduleRun();
  }

  async #readMore(): Promise<void> {
    if (this.#isReading) return;
    if (this.#now() < this.#nextReadAtMs) {
      this.#alarm.set(this.#nextReadAtMs);
      return;
    }
    this.#isReading = true;
    try {
      if (!(await this.#reader.load())) return;
      this.#clearReadWarning?.();
      this.#clearReadWarning = undefined;
    } catch (error) {
      if (!this.#isRunning()) return;
      this.#clearReadWarning ??= this.#raiseWarning('cannot read its stream', ClusterError.from(error, 'disk-failed'));
      this.#nextReadAtMs = this.#now() + retryMs;
    } finally {
      this.#isReading = false;
    }
    this.#scheduleRun();
  }

  #bufferDelivery(id: number, sequence: number, attempt: number): void {
    const record = this.#reader.records.get(sequence);
    const member = this.#members.get(id);
    if (record === undefined || member === undefined) return;
    member.records.push(record);
    member.attempts.push(attempt);
  }

  async #deadLetter(sequence: number, attempt: number, reason: string, hasCrashed: boolean): Promise<void> {
    const record = this.#reader.records.get(sequence);
    if (record === undefined || !this.#isRunning()) {
      this.#clearDeadLetterWarning?.();
      return;
    }
    if (this.#lastDeadLetters !== undefined) return;
    const { logger, clock, stream } = this.#parts;
    this.#deadLettersInProgress += 1;
    try {
      await this.#parts.writeDeadLetter(recordsToBatch(record, record), { attempt, reason });
      this.#clearDeadLetterWarning?.();
      logger.warn('an event went to the dead-letter stream: correct the cause, and replay it', {
        stream,
        consumer: this.name,
        sequence,
        attempts: attempt,
        reason,
        ...(hasCrashed && { cause: 'a process crashed or stopped while it handled the event' }),
      });
      if (this.#isRunning()) await this.settle([{ kind: 'done', sequence }]);
    } catch (error) {
      logger.error('an event could not go to the dead-letter stream; it is retried', {
        stream,
        consumer: this.name,
        sequence,
        error,
      });
      if (!this.#isRunning()) return;
      this.#clearDeadLetterWarning = this.#parts.concerns.raise({
        kind: 'stopped',
        subject: `dead letters of ${consumerSubject(stream, this.name)}`,
        message: `Event ${sequence} cannot go to the dead-letter stream, and later events of its key wait: ${errorText(error)}`,
        remedy: 'Bring the dead-letter stream back, or free up space in it. The consumer resumes automatically.',
      });
      const pauseMs = retryPauseMs(clock, { budget: 'dead letters', pause: deadLetterRetryMs }, error);
      clock.setTimer(after(clock.now(), pauseMs), () => void this.#deadLetter(sequence, attempt, reason, hasCrashed));
    } finally {
      this.#deadLettersInProgress -= 1;
      if (this.#finishListeners !== undefined) this.#scheduleRun();
    }
  }

  /** A method and not a field access, because TypeScript would keep the field narrowed across an `await`. */
  #isRunning(): boolean {
    return !this.#isStopped;
  }

  #now(): number {
    return this.#parts.clock.now();
  }
}

/** A program that has joined the consumer, with the deliveries that are buffered for it until the end of the turn. */
interface Member {
  readonly sink: MemberSink;
  records: OpenRecord[];
  attempts: number[];
}

/** Sends the buffered deliveries of a member in one message. */
function flush(member: Member, machine: ConsumerMachine): void {
  const { records, attempts } = member;
  const [first] = records;
  if (first === undefined) return;
  member.records = [];
  member.attempts = [];
  const chunk = { batches: mergeAdjacent(records), next: machine.readPosition };
  member.sink.deliver(machine.needsTurn(first.sequence) ? { chunk, attempts, needsTurn: true } : { chunk, attempts });
}

/** Merges records that are adjacent in the same batch into one batch each, without copying. */
function mergeAdjacent(records: readonly OpenRecord[]): readonly RecordBatch[] {
  const batches: RecordBatch[] = [];
  let first: OpenRecord | undefined;
  records.forEach((record, index) => {
    first ??= record;
    const next = records[index + 1];
    if (next?.batch === record.batch && next.start === record.end) return;
    batches.push(recordsToBatch(first, record));
    first = undefined;
  });
  return batches;
}

const deadLetterRetryMs = 5000;
/** How long a stop or handover waits for dead letters that are being written. A healthy write takes far less. */
const deadLetterWaitMs = 2000;
/** Delay before a failed read or write is retried. */
const retryMs = 1000;
