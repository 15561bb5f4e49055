import type { CancelToken } from '../../base/cancel.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import { Alarm } from '../../base/time/alarm.ts';
import { endsInTime, waitUntil, within } from '../../base/time/waiting.ts';
import { readRouteMark } from './machine/marks.ts';
import { updatePastForwards } from './machine/past-forwards.ts';
import { type Progress, progressToBytes, type SendProgress, isEndStateOutdated } from './machine/progress.ts';
import type { BridgePartInfo, BridgeState } from './api.ts';
import type { WaitingRetained, WantedRetained } from './api/bridge.ts';
import type { StreamEvent } from '../../state/streams/api.ts';
import {
  type RunningBridgeDeps,
  type FoundRetained,
  type QueueLeader,
  queueName,
  type QueueState,
} from './bridge-parts.ts';
import { DeadLetters } from './dead-letters.ts';
import type { ConnectorStateOwner } from './connector-state.ts';
import type { BridgeFile } from './file/read-bridge.ts';
import { streamFillOf } from '../../state/streams/api/engine.ts';
import { fullQueueRemedy } from './queue-writer.ts';
import { Receiver } from './receiver.ts';
import type { PartialLag } from '../../host/lags.ts';
import { findRetainedOfOthers } from './retained-of-others.ts';
import { Sender } from './sender.ts';
import { ServerLinks } from './server-links.ts';
import {
  type QueueView,
  findWaitingRetained,
  joinWaiting,
  firstUnfinishedOf,
  readRetained,
} from './waiting-retained.ts';

/** How far a queue has been sent. */
export interface SentState {
  /** All messages from before this wall time are finished. `Infinity` if all messages are, and 0 if it is unknown. */
  readonly untilMs: number;
  /** Keys with unfinished messages, to which `untilMs` does not apply. */
  readonly waitingKeys: readonly string[];
}

/** Delay before changed progress is saved. After a crash, messages delivered in this time are sent again. */
const saveDelayMs = 100;
/**
 * The save delay grows by 1 ms for this many ranges of unfinished records, up to `checkIntervalMs`. If some keys are
 * blocked while others are delivered, the progress lists many such ranges, and becomes expensive to save.
 */
const spansPerMs = 20;
/** Interval of the periodic check, which also renews the lease. */
const checkIntervalMs = 1000;
/**
 * With `when_split: one`, how long this node may send after each successful save of its progress, which proves that it
 * is still the leader. The next leader waits longer than this.
 */
const leaseMs = 4000;
/** Timeout for finishing work in flight: the batches of a closing link, its dead letters, the last save, or one read of the queue. */
const drainMs = 2000;
/**
 * How long a write error must last before it raises a warning. A failover or a restart of the server should not raise
 * one.
 */
const errorGraceMs = 10_000;
/** Fill level of the queue that raises a warning. The operator then has as much time left as the outage has lasted. */
const warningFill = 0.5;
/** Limit for the total length of the topics in a response to another node. */
const topicCharsMax = 256 * 1024;

/**
 * Runs one part of a bridge, which is one queue of outgoing messages with its connection (link) to the external server.
 * The queue is a stream, and the runner exists only on its leader. `RunningBridge` creates a new runner whenever the
 * leader or the bridge file changes.
 *
 * The runner owns the part's `Sender`, `Receiver` and `ServerLinks`, and saves with the queue its progress, which
 * records the messages that are finished (delivered or dropped). It also decides whether the part may be connected:
 * only while this node is the leader, holds the lease, and is neither paused nor stopped.
 *
 * Some connectors confirm a message before their work for it is done. They track that work by message key in
 * `file.endState`, which is saved with the progress.
 *
 * Invariants:
 * - Records are trimmed only after the progress that covers them is saved, unless the disk is full. A crash can
 *   therefore repeat messages, but does not lose them.
 * - With a strict queue (`when_split: one`), only one side of a network partition can save. Each successful save renews
 *   a lease, and a new leader waits until its predecessor's lease has expired. Two nodes therefore do not start batches
 *   at the same time. Other queues need no lease.
 * - New links are only opened after the previous ones have closed.
 */
export class PartRunner {
  readonly file: BridgeFile;
  readonly leader: QueueLeader;
  /** The index of this part within the bridge. */
  readonly #part: number;
  readonly #deps: RunningBridgeDeps;
  readonly #deadLetters: DeadLetters;
  readonly #sender: Sender;
  readonly #receiver: Receiver;
  readonly #alarm: Alarm;
  readonly #progressListeners = new Listeners<void>();
  /** Earliest time at which this node may take the lease. 0 if no other node held it last. */
  readonly #leaseAllowedFromMs: number;
  /** Expiry of the lease. Only used for a strict queue. */
  #leaseUntilMs = 0;
  /**
   * The loaded progress, with later changes to `paused`, `replay` and `node`. The current send position is in the
   * sender's window.
   */
  #progress: Progress;
  #links: ServerLinks | undefined;
  /** Set while the previous links are closing. */
  #closing: Promise<void> | undefined;
  /** Time of the last check that found no write error. */
  #lastHealthyMs = 0;
  #clearWarning: (() => void) | undefined;
  #clearFillWarning: (() => void) | undefined;
  /** Number of unfinished spans and connector keys at the last save, as a measure of the size of the progress. */
  #progressSize = 0;
  /** True if the progress may differ from what was last saved. */
  #isChanged = true;
  #isSaving = false;
  #isReplaying = false;
  #isStopped = false;

  /** Starts the part immediately. */
  constructor(
    file: BridgeFile,
    deps: RunningBridgeDeps,
    { part, leader }: { readonly part: number; readonly leader: QueueLeader },
    progress: Progress,
  ) {
    const { clock, self } = deps;
    this.file = file;
    this.leader = leader;
    this.#part = part;
    this.#deps = deps;
    this.#progress = progress;
    const owner: ConnectorStateOwner = {
      queue: file.queue,
      canMerge: leader.canMerge,
      save: () => this.#save(),
      deadLetter: (message, reason, text) => this.#sender.deadLetterConfirmed(message, reason, text),
      countLost: (count) => this.#sender.countDropped('queue-limit', count),
    };
    file.connectorState?.load(progress.endState, owner, isEndStateOutdated(progress));
    // `progress.node` is the last holder of the lease, or '' if there has been none.
    this.#leaseAllowedFromMs = [self, ''].includes(progress.node) ? 0 : clock.now() + leaseMs + checkIntervalMs;
    const dead = new DeadLetters(queueName(file.name, part), file.queue, deps, () => this.#progress.replay);
    this.#deadLetters = dead;
    this.#receiver = new Receiver(file, deps, dead, progress.origin);
    this.#alarm = new Alarm(clock, () => this.#check());
    const findLinks = (): ServerLinks | undefined => (this.#hasLease() ? this.#links : undefined);
    const onProgress = (): void => {
      this.#isChanged = true;
      this.#progressListeners.tell();
      this.#alarm.set(clock.now() + Math.min(checkIntervalMs, saveDelayMs + this.#progressSize / spansPerMs));
    };
    this.#sender = new Sender(file, { ...deps, leader, deadLetters: dead, findLinks, onProgress }, progress);
    this.#check();
  }

  info(): BridgePartInfo {
    const health = this.#links?.failover.health();
    const error = this.#findWriteError();
    return {
      part: this.#part,
      node: this.#deps.self,
      state: this.#state(),
      ...(error === undefined ? {} : { trouble: error }),
      queue: queueName(this.file.name, this.#part),
      deadLetters: this.#deadLetters.name,
      counters: this.#sender.window.counters(this.leader.log.end),
      servers: this.file.servers.map(({ label }, index) => ({
        url: label,
        state: 'standby',
        failures: 0,
        ...(error !== undefined && index === this.#links?.failover.active ? { error } : {}),
        ...health?.[index],
      })),
    };
  }

  lag(): PartialLag {
    const { window } = this.#sender;
    const { waiting, inFlight } = window.counters(this.leader.log.end);
    const findOldestMs = (): number | Promise<number> => this.leader.findAgeMs(window.findOldest(new Set()));
    return { kind: 'bridge', name: this.file.name, waiting: waiting + inFlight, findOldestMs };
  }

  /** The reason why the part cannot write, if that has lasted for `errorGraceMs`. */
  get lastingWriteError(): string | undefined {
    return this.#deps.clock.now() - this.#lastHealthyMs < errorGraceMs ? undefined : this.#findWriteError();
  }

  queueState(): QueueState {
    const { sendTimeoutMs, failover } = this.file;
    return {
      node: this.#deps.self,
      part: this.#part,
      oldest: firstUnfinishedOf(this.#sender.window.progress()),
      end: this.leader.log.end,
      // Another bridge reads this state to wait for this queue. It may be connected already while this bridge is still
      // in its reconnect backoff, so the time without progress that it must tolerate includes that backoff.
      standstillMs: sendTimeoutMs + failover.backoffMaxMs,
    };
  }

  /**
   * Waits until the messages that are now in the queue are finished. With `ignoresWaitingKeys`, keys that the connector
   * has put on hold are ignored.
   */
  async awaitSent(timeoutMs: number): Promise<SentState> {
    const { clock } = this.#deps;
    const { end } = this.leader.log;
    const { window } = this.#sender;
    const waitMs = this.#isPaused || this.lastingWriteError !== undefined ? 0 : timeoutMs;
    const listen = (listener: () => void): Unlisten => this.#progressListeners.add(listener);
    await waitUntil(clock, waitMs, () => window.findOldest(window.waitingKeys) >= end, listen);
    const [from, waitingKeys] = [
      window.findOldest(window.waitingKeys),
      [...new Set([...window.waitingKeys, ...(this.file.connectorState?.keys ?? [])])],
    ];
    if (from >= end) return { untilMs: Infinity, waitingKeys };
    const reader = this.leader.read(from);
    const chunk = await within(clock, drainMs, reader.next()).finally(() => reader.close());
    // An entry without a `sequence` is a gap in the queue, whose time is unknown.
    const first = chunk?.find((entry) => !('sequence' in entry) || entry.sequence >= from);
    return { untilMs: first !== undefined && 'sequence' in first ? first.timeMs : 0, waitingKeys };
  }

  /** Finds the queued retained messages for another bridge that is about to subscribe to these filters. */
  async readRetained(filters: readonly string[], cancel: CancelToken): Promise<FoundRetained | undefined> {
    const selector = this.file.connector.selectRetained?.(filters);
    return selector && readRetained(this.#toQueueView(), selector, cancel, topicCharsMax);
  }

  /** Moves the oldest failing message to the dead letters. Resolves with the number of skipped messages. */
  async skip(): Promise<number> {
    const { connectorState: endState } = this.file;
    // Exclude keys with unfinished connector work: a message that only waits for that work is not the cause.
    if (!(await this.#sender.deadLetterOldest(new Set(endState?.keys))) && !(await endState?.skip())) return 0;
    await this.#save();
    return 1;
  }

  async setPaused(paused: boolean): Promise<void> {
    this.#progress = { ...this.#progress, paused };
    this.#connectOrClose();
    await this.#closing;
    await this.#save();
  }

  /** Retries the dead letters that have not been replayed yet, and resolves with their number. */
  async replay(): Promise<number> {
    if (this.#isReplaying) {
      throw new ClusterError('conflict', `bridge ${this.file.name} replays its dead letters already`);
    }
    this.#isReplaying = true;
    let count = 0;
    try {
      for await (const { letters, next } of this.#deadLetters.read()) {
        await this.#replayGroup(letters);
        this.#progress = { ...this.#progress, replay: next };
        await this.#save();
        count += letters.length;
      }
    } finally {
      this.#isReplaying = false;
    }
    return count;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#alarm.stop();
    this.#clearWarning?.();
    this.#clearFillWarning?.();
    this.#connectOrClose();
    await this.#closing;
    this.#sender.stop();
    // If the progress were saved during the write of a dead letter, the next sender would create that letter again.
    if (this.#isLeader()) await endsInTime(this.#deps.clock, drainMs, this.#sender.awaitDeadLetters());
    this.#receiver.stop();
    this.#deadLetters.stop();
    if (this.#isLeader()) {
      await within(this.#deps.clock, drainMs, this.#save()).catch((error: unknown) => this.#warnUnsaved(error));
    }
  }

  async #replayGroup(letters: readonly StreamEvent[]): Promise<void> {
    const { queues, name } = this.#deps;
    const records = letters
      .filter((letter) => !isReceived(letter))
      .map(({ topic, source, id = '', key, headers, value }) => ({
        topic,
        value: queues.encode(value),
        head: { source, id, key, headers, edge: undefined, missed: undefined },
      }));
    const results = await queues.appendNew(queueName(name, this.#part), records);
    for (const result of results) if ('error' in result) throw result.error;
    await this.#receiver.replay(letters.filter(isReceived));
    if (this.#isStopped) throw new ClusterError('unavailable', `bridge ${name} has moved or changed: replay again`);
  }

  get #hasUnfinishedMessages(): boolean {
    const { waiting, inFlight } = this.#sender.window.counters(this.leader.log.end);
    return waiting + inFlight > 0;
  }

  /** Returns the server's error if messages cannot be written. */
  #findWriteError(): string | undefined {
    const links = this.#links;
    // The window has an error while the server keeps rejecting the messages for some destination or key.
    const { trouble } = this.#sender.window;
    if (links === undefined) return undefined;
    if (!this.#hasUnfinishedMessages) return links.failover.active === undefined ? links.lastError : undefined;
    return trouble === undefined ? links.lastError : this.file.secrets.describe(trouble);
  }

  /** Raises or clears the warning that `scalebus status` shows while messages wait and cannot be written. */
  #updateWarning(): void {
    const { clock, nodeHealth: concerns, name } = this.#deps;
    if (this.#findWriteError() === undefined) this.#lastHealthyMs = clock.now();
    const writeError = this.lastingWriteError;
    if (writeError === undefined || !this.#hasUnfinishedMessages) {
      this.#clearWarning?.();
      return;
    }
    this.#clearWarning = concerns.raise({
      check: 'bridge',
      kind: 'stopped',
      subject: `bridge ${name}, part ${this.#part}`,
      message: `it cannot write: ${writeError}`,
      remedy: `check its server; the messages wait in the queue. If one message is the cause, use scalebus bridge skip ${name}`,
    });
  }

  /** Warns long before the queue is full, also if the bridge is only paused or too slow. */
  #updateFillWarning(): void {
    const { nodeHealth, name } = this.#deps;
    const fill = Math.min(1, streamFillOf(this.leader.log, this.file.queue));
    if (fill < warningFill) {
      this.#clearFillWarning?.();
      return;
    }
    this.#clearFillWarning = nodeHealth.raise({
      check: 'bridge',
      kind: 'at-risk',
      subject: `the queue of bridge ${name}, part ${this.#part}`,
      message: `it is ${Math.floor(fill * 100)} % full. A full queue makes devices wait, and misses plain events`,
      remedy: fullQueueRemedy,
    });
  }

  /** Runs periodically and soon after any progress. A strict queue is saved even if unchanged, to renew the lease. */
  #check(): void {
    this.#alarm.set(this.#deps.clock.now() + checkIntervalMs);
    this.#sender.skip(this.leader.log.first, 'queue-limit');
    this.#connectOrClose();
    this.#updateWarning();
    this.#updateFillWarning();
    if (this.#isSaving || !this.#isLeader() || !(this.#isChanged || this.leader.isStrict)) return;
    this.#isSaving = true;
    void this.#save()
      .catch((error: unknown) => this.#warnUnsaved(error))
      .finally(() => (this.#isSaving = false));
  }

  /** Saves the progress, and then trims the finished records from the queue and renews the lease. */
  async #save(): Promise<void> {
    const { clock, self } = this.#deps;
    const beganMs = clock.now();
    if (beganMs >= this.#leaseAllowedFromMs) this.#progress = { ...this.#progress, node: self };
    const sendProgress = this.#sender.window.progress();
    const { connectorState: endState } = this.file;
    this.#progressSize = sendProgress.open.length + (endState?.keys.length ?? 0);
    // `open` has the ranges `[first, next)` of unfinished records before the send `position`.
    const firstUnfinished = sendProgress.open[0]?.[0] ?? sendProgress.position;
    // Remember earlier versions of the bridge's `forwards` for as long as records that were queued under them remain.
    const past = updatePastForwards(this.#progress.past, this.file.forwards, {
      needed: firstUnfinished,
      end: this.leader.log.next,
    });
    const storedConnectorState = endState?.toStored();
    const endStateAt = storedConnectorState === undefined ? undefined : sendProgress.delivered;
    const progress = { ...this.#progress, ...sendProgress, past, endState: storedConnectorState, endStateAt };
    this.#isChanged = false;
    try {
      await this.leader.saveProgress(progressToBytes(progress));
    } catch (error) {
      // The queue itself may have filled the disk. The progress can then never be saved until the finished records are
      // gone, so trim them first.
      if (readField(error, 'code') === 'disk-full' && this.#isLeader()) this.leader.log.trim(firstUnfinished);
      throw error;
    }
    if (!this.#isLeader()) return;
    this.leader.log.trim(firstUnfinished);
    if (beganMs >= this.#leaseAllowedFromMs) this.#leaseUntilMs = beganMs + leaseMs;
    this.#connectOrClose();
    this.#sender.run();
  }

  #warnUnsaved(error: unknown): void {
    this.#isChanged = true;
    if (this.#isLeader()) {
      this.#deps.log.warn('a bridge cannot store its position, so it may repeat messages', {
        bridge: this.file.name,
        error,
      });
    }
  }

  #connectOrClose(): void {
    const isOwner = this.#hasLease() && this.#isLeader();
    if (isOwner && !this.#isStopped && !this.#isPaused) {
      if (this.#closing === undefined) this.#links ??= this.#connect();
      return;
    }
    this.#closing ??= this.#links?.stop(isOwner ? drainMs : 0).finally(() => (this.#closing = undefined));
    this.#links = undefined;
  }

  get #isPaused(): boolean {
    return this.#progress.paused || this.#deps.isIsolated === true;
  }

  #connect(): ServerLinks {
    const { file } = this;
    const receives = file.subscriptions.length > 0 && this.#part < file.parts;
    return new ServerLinks(file, this.#deps, {
      part: this.#part,
      origin: this.#progress.origin,
      deliver: receives ? (batch) => this.#receiver.deliver(batch) : undefined,
      findRetained: (selector, cancel) => this.#findRetained(selector, cancel),
      onRepeated: (count) => this.#sender.window.countRepeated(count),
      onOpen: () => this.#sender.run(),
      onClosed: () => this.#sender.window.requeueInFlight(),
    });
  }

  #toQueueView(): QueueView {
    const progress = (): SendProgress => this.#sender.window.progress();
    return { file: this.file, deps: this.#deps, leader: this.leader, pastForwards: this.#progress.past, progress };
  }

  /**
   * Finds the retained MQTT messages that are still queued for the server, here or in another bridge. A subscription
   * waits until they are sent, because the server would otherwise deliver older values.
   */
  async #findRetained(selector: WantedRetained, cancel: CancelToken): Promise<WaitingRetained | undefined> {
    const { file } = this;
    const { serverId: place } = file;
    const { filters } = selector;
    const [ofThisQueue, ofOtherBridges] = await Promise.all([
      file.forwards.length === 0 ? undefined : findWaitingRetained(this.#toQueueView(), selector, cancel),
      place === undefined || filters === undefined
        ? []
        : findRetainedOfOthers({ file, deps: this.#deps, serverId: place, filters, cancel }),
    ]);
    return joinWaiting(ofThisQueue === undefined ? ofOtherBridges : [ofThisQueue, ...ofOtherBridges]);
  }

  #isLeader(): boolean {
    return this.#deps.queues.findLeader(queueName(this.file.name, this.#part)) === this.leader;
  }

  #hasLease(): boolean {
    return !this.leader.isStrict || this.#deps.clock.now() < this.#leaseUntilMs;
  }

  #state(): BridgeState {
    if (this.#isPaused) return 'paused';
    if (!this.#hasLease()) return 'away';
    const active = this.#links?.failover.active;
    if (active === undefined) return 'connecting';
    return active === 0 ? 'connected' : 'backup';
  }
}

/** Whether a dead letter came from the server, rather than being an outgoing message. */
function isReceived({ headers }: StreamEvent): boolean {
  return readRouteMark(headers).kind === 'received';
}
