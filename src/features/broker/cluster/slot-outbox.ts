/**
 * The cluster's MQTT sessions and retained messages are partitioned into _slots_, each owned by one broker. A broker
 * changes them only by sending _commands_, such as `subscribe` or `publish`, and all of those go through this outbox. A
 * slot _confirms_ a command once its changes are stored.
 */
import { must } from '../../../base/assert.ts';
import { after, type Clock } from '../../../base/clock.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import { type SlotResponse, type Command, done, type NumberedCommand } from '../machine/slot/commands.ts';
import { type BrokerPeers, itemBytes, requestBytes, sizeOf } from './broker-peers.ts';

export interface SlotOutboxDeps {
  readonly clock: Clock;
  readonly peers: BrokerPeers;
  /** Identifies this run of the broker. Slots deduplicate commands by this id and their number. */
  readonly instanceId: string;
  readonly findOwner: (slot: number) => string | undefined;
  readonly counters: { slotRetries: number; slotTimeouts: number; messagesRefused: number };
}

/** A command that is not yet confirmed by all its slots. Their queues share this object. */
interface PostedCommand extends NumberedCommand {
  readonly deadlineAt: number;
  /** True if the command may be delayed to share a request with later ones. */
  readonly mayWait: boolean;
  /** Number of slots that have not confirmed the command. */
  slotsLeft: number;
  /**
   * Marks the command as already collected for a request. A command for many slots is in the queue of each, but must
   * appear in a request only once. `firstCommands` stores its argument here and compares by identity, which is cheaper
   * than a set.
   */
  listedIn: object | undefined;
  /** The combined responses so far. */
  answer: SlotResponse | undefined;
  /** The caller's callback. It is cleared when it is called, which may be on a timeout. */
  onResponse: ((response: SlotResponse) => void) | undefined;
}

interface SlotQueue {
  readonly slot: number;
  /** Unconfirmed commands, in order of their numbers. */
  readonly posted: PostedCommand[];
  /**
   * Number of leading commands whose deadlines need no further check. Timed-out commands stay queued, so each tick
   * would otherwise scan the whole backlog of an overload.
   */
  lookedAt: number;
  /** Cached owner of the slot. Cleared when a request fails or the slot moves. */
  owner: string | undefined;
  isSending: boolean;
  /** True if the queue has a command that must not be delayed for batching. */
  isUrgent: boolean;
  /** Time before which no tick retries the queue. */
  retryAt: number;
}

/**
 * Delivers the commands of this node to the owners of their slots, across failovers.
 *
 * Each slot has a queue, which is idle, waiting (its commands may be delayed for batching), due (sent after this turn
 * of the event loop) or sending. The slots of one owner share a request, so a message for many slots is sent once.
 * `tick` retries queues whose request has failed or whose owner is unknown.
 *
 * Invariants:
 * - Commands are numbered, and each slot receives them in order. A slot uses the numbers to skip duplicates.
 * - Each slot has at most one request in flight.
 * - A command stays queued until its slot has confirmed it, even after its caller has timed out.
 * - The callback of a command is called at most once.
 */
export class SlotOutbox {
  readonly #deps: SlotOutboxDeps;
  readonly #queues = new Map<number, SlotQueue>();
  /** The queues with commands. A tick removes those that have become empty. */
  readonly #active = new Set<SlotQueue>();
  /** Queues that the next `#flush` sends. */
  readonly #due = new Set<SlotQueue>();
  /** Queues with commands that are delayed for batching. One timer ends all these delays. */
  readonly #waiting = new Set<SlotQueue>();
  /** Number of the last posted command. */
  #number = 0;
  /** Total size of the unconfirmed commands. A command for several slots counts once. */
  #bytes = 0;
  #isStopped = false;

  constructor(deps: SlotOutboxDeps) {
    this.#deps = deps;
  }

  get isEmpty(): boolean {
    return this.#bytes === 0;
  }

  /** True if the backlog is so large that even publishers that expect no acknowledgement should wait. */
  get isCrowded(): boolean {
    return this.#bytes >= 4 * requestBytes;
  }

  /** True if new messages and connections MUST be refused. */
  get isFull(): boolean {
    return this.#bytes >= waitingBytesMax;
  }

  /**
   * Sends a command to one or more slots. If they do not confirm it in time, the response is `codes.busy`, and the
   * command may still arrive. There is no deadline for `check`, or for the commands of jobs (stored work such as a
   * will), because no client waits for them.
   */
  post(slots: readonly number[], command: Command, onResponse?: (response: SlotResponse) => void): void {
    this.#post(slots, command, onResponse, false);
  }

  /**
   * Like `post`, for a command that nobody waits for. It shares the request and the write of the next command for its
   * slot, or is sent within `batchDelayMs`.
   */
  postSoon(slots: readonly number[], command: Command): void {
    this.#post(slots, command, undefined, true);
  }

  #post(slots: readonly number[], command: Command, onResponse: PostedCommand['onResponse'], mayWait: boolean): void {
    if (this.#isStopped) {
      onResponse?.(done(codes.busy));
      return;
    }
    const hasNoDeadline = command.kind === 'check' || ('job' in command && command.job !== undefined);
    if (!hasNoDeadline && sizeOf(command) > messageBytesMax) {
      this.#deps.counters.messagesRefused += 1;
      onResponse?.(done(codes.quota));
      return;
    }
    const deadlineAt = hasNoDeadline ? Number.POSITIVE_INFINITY : this.#deps.clock.now() + commandTimeoutMs;
    this.#number += 1;
    this.#bytes += sizeOf(command);
    const posted = {
      number: this.#number,
      slot: slots[0] ?? 0,
      command,
      deadlineAt,
      mayWait,
      slotsLeft: slots.length,
      listedIn: undefined,
      answer: undefined,
      onResponse,
    };
    for (const slot of slots) {
      const queue = this.#queueOf(slot);
      queue.posted.push(posted);
      this.#active.add(queue);
      if (mayWait) this.#scheduleDelayed(queue);
      else if (!queue.isUrgent) this.#schedule(queue);
    }
  }

  /** Like `post`, but returns the response as a promise. */
  request(slots: readonly number[], command: Command): Promise<SlotResponse> {
    return new Promise((resolve) => this.post(slots, command, resolve));
  }

  /** Called when the slot may have a new owner. Retries immediately. */
  onMoved(slot: number): void {
    const queue = this.#queueOf(slot);
    queue.owner = undefined;
    this.#schedule(queue);
  }

  /** Retries failed requests, and times out overdue commands. */
  tick(): void {
    if (this.isEmpty) return;
    const now = this.#deps.clock.now();
    for (const queue of this.#active) {
      if (queue.posted.length === 0) this.#active.delete(queue);
      else if (now >= queue.retryAt) this.#schedule(queue);
      for (; queue.lookedAt < queue.posted.length; queue.lookedAt += 1) {
        const posted = must(queue.posted[queue.lookedAt], 'a posted command');
        if (posted.deadlineAt === Number.POSITIVE_INFINITY || posted.onResponse === undefined) continue;
        if (posted.deadlineAt > now) break;
        this.#deps.counters.slotTimeouts += 1;
        respond(posted, done(codes.busy));
      }
    }
  }

  stop(): void {
    this.#isStopped = true;
    for (const queue of this.#queues.values()) {
      for (const posted of queue.posted.splice(0)) respond(posted, done(codes.busy));
    }
  }

  #queueOf(slot: number): SlotQueue {
    let queue = this.#queues.get(slot);
    if (queue === undefined) {
      queue = { slot, posted: [], lookedAt: 0, owner: undefined, isSending: false, isUrgent: false, retryAt: 0 };
      this.#queues.set(slot, queue);
    }
    return queue;
  }

  /**
   * Schedules the commands that were posted during a request. They stay delayed if all of them may wait and the
   * batching timer has not fired.
   */
  #scheduleRemaining(queue: SlotQueue): void {
    if (this.#waiting.has(queue) && queue.posted.every(({ mayWait }) => mayWait)) queue.isUrgent = false;
    else this.#schedule(queue);
  }

  #scheduleDelayed(queue: SlotQueue): void {
    const { clock } = this.#deps;
    if (this.#waiting.size === 0) clock.setTimer(after(clock.now(), batchDelayMs), this.#endBatchDelays);
    this.#waiting.add(queue);
  }

  readonly #endBatchDelays = (): void => {
    for (const queue of this.#waiting) this.#schedule(queue);
    this.#waiting.clear();
  };

  /** Schedules a queue for the next flush, unless it is empty or already sending. */
  #schedule(queue: SlotQueue): void {
    queue.isUrgent = queue.posted.length > 0;
    if (queue.isSending || !queue.isUrgent) return;
    if (this.#due.size === 0) this.#deps.clock.afterTurn(() => this.#flush());
    this.#due.add(queue);
  }

  #flush(): void {
    const byOwner = new Map<string, SlotQueue[]>();
    for (const queue of this.#due) {
      queue.owner ??= this.#deps.findOwner(queue.slot);
      if (queue.owner === undefined) continue;
      queue.isSending = true;
      if (byOwner.get(queue.owner)?.push(queue) === undefined) byOwner.set(queue.owner, [queue]);
    }
    this.#due.clear();
    if (!this.#isStopped) for (const [owner, queues] of byOwner) void this.#send(owner, queues);
  }

  async #send(owner: string, queues: readonly SlotQueue[]): Promise<void> {
    const { peers, instanceId: source, counters, clock } = this.#deps;
    const commands = firstCommands(queues);
    const reply = await peers.request(owner, {
      kind: 'commands',
      source,
      slots: queues.map(({ slot }) => slot),
      commands,
    });
    // The owner may apply only the first commands. `lastApplied` is the number of the last one that it has responded
    // to, or 0.
    const lastApplied = commands[(reply?.answers.length ?? 0) - 1]?.number ?? 0;
    const confirmed = new Set(reply?.confirmed);
    if (confirmed.size < queues.length) counters.slotRetries += 1;
    for (const queue of queues) {
      queue.isSending = false;
      if (!confirmed.has(queue.slot)) {
        queue.owner = undefined;
        queue.retryAt = clock.now() + commands.length / retriesPerMs;
        continue;
      }
      queue.lookedAt = Math.max(0, queue.lookedAt - removeUpTo(queue.posted, lastApplied));
      this.#scheduleRemaining(queue);
    }
    let index = 0;
    for (const posted of commands) {
      const next = reply?.answers[index];
      index += 1;
      if (next === undefined) continue;
      posted.answer = combine(posted, next);
      if (posted.slotsLeft > 0) continue;
      this.#bytes -= sizeOf(posted.command);
      respond(posted, posted.answer);
    }
  }
}

/** Removes the commands up to the number `last`, which the slot has confirmed. Returns how many were removed. */
function removeUpTo(all: PostedCommand[], last: number): number {
  let count = 0;
  for (const posted of all) {
    if (posted.number > last) break;
    posted.slotsLeft -= 1;
    count += 1;
  }
  if (count === all.length) all.length = 0;
  else all.splice(0, count);
  return count;
}

/** The oldest commands of these slots that fit into one request. */
function firstCommands(queues: readonly SlotQueue[]): PostedCommand[] {
  const all: PostedCommand[] = [];
  let isSorted = true;
  let last = 0;
  for (const queue of queues) {
    let remaining = requestBytes / itemBytes;
    for (const posted of queue.posted) {
      if (remaining === 0) break;
      remaining -= 1;
      if (posted.listedIn === queues) continue;
      posted.listedIn = queues;
      all.push(posted);
      isSorted &&= last < posted.number;
      last = posted.number;
    }
  }
  const commands = isSorted ? all : all.toSorted((left, right) => left.number - right.number);
  let size = 0;
  const lastAt = commands.findIndex(({ command }) => (size += sizeOf(command)) >= requestBytes);
  return lastAt < 0 ? commands : commands.slice(0, lastAt + 1);
}

/** Merges the responses to a command for several slots, which gets one from each owner. */
function combine({ command, answer: previous }: PostedCommand, next: SlotResponse): SlotResponse {
  if (previous?.kind === 'slots' && next.kind === 'slots') {
    return { kind: 'slots', slots: [...new Set([...previous.slots, ...next.slots])] };
  }
  if (command.kind !== 'publish' || previous?.kind !== 'done' || responseToCode(next) === codes.busy) return next;
  // One `busy` slot is enough to withhold the acknowledgement. Otherwise one `success` means that there was a
  // subscriber.
  return previous.code === codes.success || previous.code === codes.busy ? previous : next;
}

/** Calls the callback of a command, unless it has been called already. */
function respond(posted: PostedCommand, value: SlotResponse): void {
  const { onResponse: onAnswer } = posted;
  posted.onResponse = undefined;
  onAnswer?.(value);
}

/** The reason code of a response. */
export function responseToCode(value: SlotResponse): number {
  return value.kind === 'done' ? value.code : codes.success;
}

/** Maximum batching delay of `postSoon`. */
const batchDelayMs = 20;
/**
 * Commands retried per millisecond, so that a full request waits about a second. Resending a failover's backlog on
 * every tick would take the CPU time that the failover needs.
 */
const retriesPerMs = 4;
/** Maximum size of a command. A message must fit into one write of its slot. */
const messageBytesMax = 8 * 1024 * 1024;
const waitingBytesMax = 128 * 1024 * 1024;
/** Timeout of a command. It is longer than a node needs to detect that it is partitioned. */
const commandTimeoutMs = 60_000;
