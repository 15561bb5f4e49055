import { must } from '../../../base/assert.js';
import { after, type Clock } from '../../../base/clock.js';
import { codes } from '../../../io/mqtt/machine/reason-codes.js';
import { type Answer, type Command, done, type NumberedCommand } from '../machine/slot/commands.js';
import { type BrokerPeers, itemBytes, requestBytes, sizeOf } from './broker-peers.js';

/** What the outbox needs. */
export interface SlotOutboxDeps {
  readonly clock: Clock;
  readonly peers: BrokerPeers;
  /** Names this run of the broker. */
  readonly source: string;
  readonly findOwner: (slot: number) => string | undefined;
  readonly counters: { slotRetries: number; slotTimeouts: number; messagesRefused: number };
}

interface Posted extends NumberedCommand {
  readonly deadlineAt: number;
  readonly mayWait: boolean;
  slotsLeft: number;
  /** The last list that has taken it: cheaper than a set, for a command in hundreds of queues. */
  listedIn: object | undefined;
  answer: Answer | undefined;
  onAnswer: ((answer: Answer) => void) | undefined;
}

interface SlotQueue {
  readonly slot: number;
  readonly posted: Posted[];
  /** The first commands need no look at their deadlines any more. Late ones stay, so each tick would walk the whole backlog of an overload. */
  lookedAt: number;
  owner: string | undefined;
  isSending: boolean;
  /** It has a command that must not wait for others. */
  isUrgent: boolean;
  /** No tick sends it again before this time. */
  retryAt: number;
}

/**
 * Brings the commands of this node to their slots: in order, and again until the slot has confirmed them. Each slot has one request on its way at
 * most. The slots of one owner share a request, so a message for many slots travels once.
 */
export class SlotOutbox {
  readonly #deps: SlotOutboxDeps;
  readonly #queues = new Map<number, SlotQueue>();
  readonly #due = new Set<SlotQueue>();
  /** Their commands wait for others. */
  readonly #waiting = new Set<SlotQueue>();
  #number = 0;
  #bytes = 0;
  #isStopped = false;

  constructor(deps: SlotOutboxDeps) {
    this.#deps = deps;
  }

  get isEmpty(): boolean {
    return this.#bytes === 0;
  }

  /** Publishers that expect no acknowledgement should wait too. */
  get isCrowded(): boolean {
    return this.#bytes >= 4 * requestBytes;
  }

  /** New messages and connections MUST be refused. */
  get isFull(): boolean {
    return this.#bytes >= waitingBytesMax;
  }

  /**
   * Sends a command to one or more slots. If they do not confirm it in time, the answer is `codes.busy`, and the command may still arrive. Commands of
   * jobs and checks have no deadline: no client waits for them.
   */
  post(slots: readonly number[], command: Command, onAnswer?: (answer: Answer) => void): void {
    this.#post(slots, command, onAnswer, false);
  }

  /** Like `post`, for a command that nobody waits for. It shares the request and the write of the next command for its slot, or leaves after a moment. */
  postSoon(slots: readonly number[], command: Command): void {
    this.#post(slots, command, undefined, true);
  }

  #post(slots: readonly number[], command: Command, onAnswer: Posted['onAnswer'], mayWait: boolean): void {
    if (this.#isStopped) {
      onAnswer?.(done(codes.busy));
      return;
    }
    const isPatient = command.kind === 'check' || ('job' in command && command.job !== undefined);
    if (!isPatient && sizeOf(command) > messageBytesMax) {
      this.#deps.counters.messagesRefused += 1;
      onAnswer?.(done(codes.quota));
      return;
    }
    const deadlineAt = isPatient ? Number.POSITIVE_INFINITY : this.#deps.clock.now() + answerMsMax;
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
      onAnswer,
    };
    for (const slot of slots) {
      const queue = this.#queueOf(slot);
      queue.posted.push(posted);
      if (mayWait) this.#planSoon(queue);
      else if (!queue.isUrgent) this.#plan(queue);
    }
  }

  /** `post` with a promise. */
  ask(slots: readonly number[], command: Command): Promise<Answer> {
    return new Promise((resolve) => this.post(slots, command, resolve));
  }

  /** The slot may have a new owner: tries at once. */
  onMoved(slot: number): void {
    const queue = this.#queueOf(slot);
    queue.owner = undefined;
    this.#plan(queue);
  }

  /** Retries what has failed. */
  tick(): void {
    if (this.isEmpty) return;
    const now = this.#deps.clock.now();
    for (const queue of this.#queues.values()) {
      if (now >= queue.retryAt) this.#plan(queue);
      for (; queue.lookedAt < queue.posted.length; queue.lookedAt += 1) {
        const posted = must(queue.posted[queue.lookedAt], 'a posted command');
        if (posted.deadlineAt === Number.POSITIVE_INFINITY || posted.onAnswer === undefined) continue;
        if (posted.deadlineAt > now) break;
        this.#deps.counters.slotTimeouts += 1;
        answer(posted, done(codes.busy));
      }
    }
  }

  stop(): void {
    this.#isStopped = true;
    for (const queue of this.#queues.values()) {
      for (const posted of queue.posted.splice(0)) answer(posted, done(codes.busy));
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

  /** What came during a request goes on waiting if it may, and its time is not over. */
  #planRest(queue: SlotQueue): void {
    if (this.#waiting.has(queue) && queue.posted.every(({ mayWait }) => mayWait)) queue.isUrgent = false;
    else this.#plan(queue);
  }

  #planSoon(queue: SlotQueue): void {
    const { clock } = this.#deps;
    if (this.#waiting.size === 0) clock.setTimer(after(clock.now(), soonMs), this.#endWaits);
    this.#waiting.add(queue);
  }

  readonly #endWaits = (): void => {
    for (const queue of this.#waiting) this.#plan(queue);
    this.#waiting.clear();
  };

  #plan(queue: SlotQueue): void {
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
    const { peers, source, counters, clock } = this.#deps;
    const commands = firstCommands(queues);
    const reply = await peers.ask(owner, { kind: 'commands', source, slots: queues.map(({ slot }) => slot), commands });
    const last = commands[(reply?.answers.length ?? 0) - 1]?.number ?? 0;
    const confirmed = new Set(reply?.confirmed);
    if (confirmed.size < queues.length) counters.slotRetries += 1;
    for (const queue of queues) {
      queue.isSending = false;
      if (!confirmed.has(queue.slot)) {
        queue.owner = undefined;
        queue.retryAt = clock.now() + commands.length / retriesPerMs;
        continue;
      }
      queue.lookedAt = Math.max(0, queue.lookedAt - removeUpTo(queue.posted, last));
      this.#planRest(queue);
    }
    let index = 0;
    for (const posted of commands) {
      const next = reply?.answers[index];
      index += 1;
      if (next === undefined) continue;
      posted.answer = combine(posted, next);
      if (posted.slotsLeft > 0) continue;
      this.#bytes -= sizeOf(posted.command);
      answer(posted, posted.answer);
    }
  }
}

/** The slot has confirmed the commands up to this number. Returns how many they are. */
function removeUpTo(all: Posted[], last: number): number {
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
function firstCommands(queues: readonly SlotQueue[]): Posted[] {
  const all: Posted[] = [];
  let isSorted = true;
  let last = 0;
  for (const queue of queues) {
    let left = requestBytes / itemBytes;
    for (const posted of queue.posted) {
      if (left === 0) break;
      left -= 1;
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

/** A command for several slots gets an answer from each of their owners. */
function combine({ command, answer: known }: Posted, next: Answer): Answer {
  if (known?.kind === 'slots' && next.kind === 'slots') {
    return { kind: 'slots', slots: [...new Set([...known.slots, ...next.slots])] };
  }
  if (command.kind !== 'publish' || known?.kind !== 'done' || answerToCode(next) === codes.busy) return next;
  // One slot without capacity is enough to withhold the acknowledgement.
  return known.code === codes.success || known.code === codes.busy ? known : next;
}

function answer(posted: Posted, value: Answer): void {
  const { onAnswer } = posted;
  posted.onAnswer = undefined;
  onAnswer?.(value);
}

/** The reason code of an answer. */
export function answerToCode(value: Answer): number {
  return value.kind === 'done' ? value.code : codes.success;
}

const soonMs = 20;
/** A full request waits a second. In each tick, the backlog of a failover would take the CPU time that the failover needs. */
const retriesPerMs = 4;
/** A message must fit into one write of its slot. */
const messageBytesMax = 8 * 1024 * 1024;
const waitingBytesMax = 128 * 1024 * 1024;
/** Longer than a node needs to find out that it is partitioned. */
const answerMsMax = 60_000;
