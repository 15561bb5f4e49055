import { assert } from '../../../base/assert.js';
import { BoundedQueue } from '../../../base/collections/bounded-queue.js';
import { retryDelayMs } from '../../../base/time/backoff.js';
import { RestHeap } from './rest-heap.js';
import { createWorkItem, FlightList, type WorkItem, WorkList } from './work-list.js';

/** Limits and times of a consumer. */
export interface ConsumerRules {
  readonly ackWaitMs: number;
  readonly retryMs: number;
  readonly retryMaxMs: number;
  readonly attemptsMax: number;
  readonly inFlightMax: number;
}

/** What the machine has the driver do. */
export interface ConsumerEffects {
  /** Sends an event to a member. */
  deliver(member: number, sequence: number, attempt: number): void;
  /** Stores an event in the dead-letter stream, and then calls `done`. Programs compare the `reason`, so its texts MUST stay. */
  bury(sequence: number, attempt: number, reason: string, hasCrashed: boolean): void;
  /** The event is finished: its bytes are not needed any more. */
  forget(sequence: number): void;
}

/** An event that was read and not finished when the state was stored. */
export interface OpenWork {
  readonly sequence: number;
  readonly attempt: number;
}

/** What survives a restart. Events before `position` are finished, except those in `open`. */
export interface ConsumerState {
  readonly position: number;
  readonly open: readonly OpenWork[];
}

/** What is stored of an open event besides `OpenWork`. Most events need none. */
export interface WorkNote extends OpenWork {
  /** See `WorkItem.crashes`. */
  readonly crashes: number;
  /** What is left of its pause. */
  readonly restMs: number;
}

/** What a consumer finds when its leader opens it. */
export interface ConsumerPast {
  readonly now: number;
  readonly notes: readonly WorkNote[];
  /** The end of the stream. Events before it may have been delivered without a trace. */
  readonly end: number;
}

/**
 * Decides which member of a consumer gets which event, and when an event comes again.
 *
 * The driver reads the stream and offers events in order, as many as `wanted` says. Events of one key are delivered one at a time, so they stay
 * in order over all members and all repetitions. An event that is not settled within `ackWaitMs`, and those of a member that left, are delivered
 * again. After `attemptsMax` deliveries an event goes to the dead-letter stream. A late acknowledgement of an earlier delivery counts.
 *
 * Any event of a member that is lost may have killed it. After the second crash, or before its last attempt, such an event is delivered alone: its
 * member has no other event. A crash sends an event to the dead-letter stream only if it was alone. The process of a member may run other
 * consumers too, so before the last attempt a member that takes turns says when the event is alone there.
 */
export class ConsumerMachine {
  delivered = 0;
  redelivered = 0;
  deadLettered = 0;
  #rules: ConsumerRules;
  /** Every unfinished event. */
  readonly #work = new WorkList();
  readonly #bySequence = new Map<number, WorkItem>();
  readonly #flights = new FlightList();
  readonly #rests = new RestHeap();
  #queue: BoundedQueue<WorkItem>;
  /** Events that come again go before new ones. */
  #again: BoundedQueue<WorkItem>;
  /** The next event, while no member may take it. Nothing overtakes it, so that a member becomes idle. */
  #blocked: WorkItem | undefined;
  /** Members that have an event that must be alone. */
  readonly #isolated = new Set<number>();
  /** See `expectTurns`. */
  readonly #localMembers = new Set<number>();
  /** Notes of events that were not offered again yet. */
  readonly #unoffered: Map<number, WorkNote>;
  readonly #openedAtMs: number;
  readonly #pastEnd: number;
  /** Each start of the leader gets at least this far into the stream, or counts the attempt of the event that stops it. */
  #storedFirstLeft: number;
  /** False while no event needs a note, which spares `notes` its walk. */
  #mayHaveNotes = false;
  /** The newest unfinished event of each key. */
  readonly #lastOfKey = new Map<string, WorkItem>();
  readonly #credits = new Map<number, number>();
  /** Members with credit, in turn. */
  #ready: number[] = [];
  #position: number;

  constructor(rules: ConsumerRules, position: number, past: ConsumerPast = { now: 0, notes: [], end: 0 }) {
    this.#rules = rules;
    this.#unoffered = new Map(past.notes.map((note) => [note.sequence, note]));
    this.#openedAtMs = past.now;
    this.#pastEnd = past.end;
    this.#storedFirstLeft = rules.inFlightMax * openFactor;
    this.#position = position;
    this.#queue = new BoundedQueue(rules.inFlightMax * openFactor);
    this.#again = new BoundedQueue(rules.inFlightMax * openFactor);
  }

  /** Everything before it is finished. */
  get position(): number {
    return this.#work.first?.sequence ?? this.#position;
  }

  /** Where the driver reads on. */
  get readPosition(): number {
    return this.#position;
  }

  get inFlight(): number {
    return this.#flights.size;
  }

  /** Unfinished events that were offered. */
  get open(): number {
    return this.#work.size;
  }

  /**
   * Number of events that the driver may offer now. It is more than the members can take, so that events behind a busy key do not
   * keep others waiting; and 0 without members.
   */
  get wanted(): number {
    if (this.#credits.size === 0) return 0;
    return Math.max(0, this.#rules.inFlightMax * openFactor - this.#work.size);
  }

  /** When `tick` is due; infinite when nothing waits for a time. */
  get nextMs(): number {
    return Math.min(this.#flights.first?.dueMs ?? Number.POSITIVE_INFINITY, this.#rests.nextMs);
  }

  /** Events in flight keep their deadlines, and open events beyond a lower limit stay open. */
  setRules(rules: ConsumerRules): void {
    this.#rules = rules;
    const max = Math.max(this.#queue.max, rules.inFlightMax * openFactor);
    this.#queue = copyQueue(this.#queue, max);
    this.#again = copyQueue(this.#again, max);
  }

  /** The state with which the consumer goes on if its leader ends now. */
  state(): ConsumerState {
    const open: OpenWork[] = [];
    for (let item = this.#work.first; item !== undefined; item = item.next) {
      open.push({ sequence: item.sequence, attempt: this.#storedAttempt(item) });
    }
    return { position: this.#position, open };
  }

  /** The notes that belong to `state`. Unless `isLast`, the leader may still crash, and an event that is stored first has that counted in advance. */
  notes(now: number, isLast: boolean): readonly WorkNote[] {
    const notes: WorkNote[] = [];
    for (const note of this.#unoffered.values()) {
      notes.push({ ...note, restMs: Math.max(0, this.#openedAtMs + note.restMs - now) });
    }
    if (!this.#mayHaveNotes) return notes;
    this.#mayHaveNotes = false;
    for (let item = this.#work.first; item !== undefined; item = item.next) {
      const crashes = item.crashes + Number(!isLast && item.isStoredFirst && item.state === 'flying');
      const restMs = item.state === 'resting' ? Math.max(0, item.dueMs - now) : 0;
      const isNoted = crashes > 0 || restMs > 0;
      if (isNoted) notes.push({ sequence: item.sequence, attempt: this.#storedAttempt(item), crashes, restMs });
      if (isNoted || item.isStoredFirst) this.#mayHaveNotes = true;
    }
    return notes;
  }

  /** The sequences of the events that a member has. */
  listInFlight(member: number): readonly number[] {
    const sequences: number[] = [];
    for (let item = this.#flights.first; item !== undefined; item = item.nextFlying) {
      if (item.member === member) sequences.push(item.sequence);
    }
    return sequences;
  }

  /** Takes the next event of the stream. Sequences grow with each call; those left out are finished. */
  offer(sequence: number, key: string, attempt = 0): void {
    const item = createWorkItem(sequence, key);
    item.attempt = attempt;
    this.#position = Math.max(this.#position, sequence + 1);
    this.#bySequence.set(sequence, item);
    this.#work.append(item);
    const before = this.#lastOfKey.get(key);
    this.#lastOfKey.set(key, item);
    const restMs = sequence < this.#pastEnd ? this.#restore(item) : 0;
    if (before !== undefined) {
      before.follower = item;
      item.state = 'behind';
    } else if (restMs > 0) this.#rest(item, this.#openedAtMs + restMs);
    else enqueue(this.#queue, item);
  }

  /** Everything before `sequence` was read; what was not offered is finished. */
  skipTo(sequence: number): void {
    this.#position = Math.max(this.#position, sequence);
    for (const one of this.#unoffered.keys()) if (one < sequence) this.#unoffered.delete(one);
  }

  /** A member is ready for more events. The first call makes it a member. */
  addCredit(member: number, count: number): void {
    const credit = this.#credits.get(member) ?? 0;
    this.#credits.set(member, credit + count);
    if (credit === 0 && count > 0) this.#ready.push(member);
  }

  /** This member calls `beginTurn` before its handler gets the last attempt of an event that must be alone. */
  expectTurns(member: number): void {
    this.#localMembers.add(member);
  }

  /** True from the delivery of such an event until `beginTurn`. */
  needsTurn(sequence: number): boolean {
    return this.#bySequence.get(sequence)?.needsTurn === true;
  }

  /** No other event runs in the process of the member, so this delivery counts. Returns false if the member does not have the event any more. */
  beginTurn(sequence: number, member: number | undefined): boolean {
    const item = this.#bySequence.get(sequence);
    if (item?.needsTurn !== true || item.member !== member) return false;
    item.needsTurn = false;
    return true;
  }

  /** A member is gone. What it had is delivered to others; the delivery counts, because the event may be what ended the member. */
  leave(now: number, member: number, out: ConsumerEffects): void {
    this.#ready = this.#ready.filter((one) => one !== member);
    const items = this.listInFlight(member).flatMap((sequence) => this.#bySequence.get(sequence) ?? []);
    const takesTurns = this.#localMembers.delete(member);
    const wasAlone = takesTurns ? this.#isolated.has(member) : items.length === 1;
    for (const item of items) {
      if (item.needsTurn) {
        this.giveBack(item.sequence, member);
        continue;
      }
      item.crashes += 1;
      this.#mayHaveNotes = true;
      if (!wasAlone) item.attempt = Math.min(item.attempt, this.#rules.attemptsMax - 1);
      this.#repeat(now, item, { delayMs: 0, reason: 'its consumer left' }, out);
    }
    this.#credits.delete(member);
  }

  /**
   * Hands out what members can take. The driver calls it after everything else that it did in a turn. If it returns true, the driver MUST store the
   * state before it sends these events.
   */
  deliver(now: number, out: ConsumerEffects): boolean {
    let isStoredFirst = false;
    while (this.#ready.length > 0 && this.#flights.size < this.#rules.inFlightMax) {
      const item = this.#takeQueued();
      if (item === undefined) break;
      if (item.attempt >= this.#rules.attemptsMax) {
        // Its way to the dead-letter stream was interrupted by a restart.
        this.#bury(item, 'it failed too often', out);
        continue;
      }
      const member = this.#takeMember(item);
      if (member === undefined) {
        this.#blocked = item;
        break;
      }
      isStoredFirst ||= item.isStoredFirst;
      const credit = (this.#credits.get(member) ?? 0) - 1;
      this.#credits.set(member, credit);
      if (credit > 0) this.#ready.push(member);
      item.state = 'flying';
      item.member = member;
      item.attempt += 1;
      const isLast = item.attempt >= this.#rules.attemptsMax;
      item.needsTurn = isLast && this.#isolated.has(member) && this.#localMembers.has(member);
      item.dueMs = now + this.#rules.ackWaitMs;
      this.#count(item);
      this.#flights.append(item);
      out.deliver(member, item.sequence, item.attempt);
    }
    return isStoredFirst;
  }

  /** The event is finished, whichever delivery it was. Returns false for one that is finished already. */
  done(sequence: number, out: ConsumerEffects): boolean {
    const item = this.#bySequence.get(sequence);
    if (item === undefined) return false;
    this.#finish(item, out);
    return true;
  }

  /** Everything up to this sequence is finished, this one included; also what was not read yet. */
  doneUpTo(sequence: number, out: ConsumerEffects): void {
    for (let item = this.#work.first; item !== undefined && item.sequence <= sequence; item = this.#work.first) {
      this.#finish(item, out);
    }
    this.skipTo(sequence + 1);
  }

  /** The member wants the event again after `delayMs`, or after the usual pause. */
  later(now: number, sequence: number, delayMs: number | undefined, out: ConsumerEffects): void {
    const item = this.#bySequence.get(sequence);
    if (item?.state !== 'flying') return;
    item.crashes = 0;
    this.#repeat(now, item, { delayMs, reason: 'its handler failed' }, out);
  }

  /** A member that stops returns an event that no handler has seen. That delivery does not count, and the member gets no more. */
  giveBack(sequence: number, member: number | undefined): void {
    const item = this.#bySequence.get(sequence);
    if (item?.state !== 'flying' || item.member !== member) return;
    this.#credits.set(member, 0);
    this.#ready = this.#ready.filter((one) => one !== member);
    this.#endFlight(item);
    item.attempt -= 1;
    this.#queueAgain(item);
  }

  /** The member gives up. */
  never(sequence: number, reason: string, out: ConsumerEffects): void {
    const item = this.#bySequence.get(sequence);
    if (item !== undefined && item.state !== 'burying') this.#bury(item, reason, out);
  }

  /** The member needs more time. */
  stillWorking(now: number, sequence: number): void {
    const item = this.#bySequence.get(sequence);
    if (item?.state !== 'flying') return;
    this.#flights.remove(item);
    item.dueMs = now + this.#rules.ackWaitMs;
    this.#flights.append(item);
  }

  /** Ends the waits whose time has come. */
  tick(now: number, out: ConsumerEffects): void {
    for (let item = this.#flights.first; item !== undefined && item.dueMs <= now; item = this.#flights.first) {
      // Its member has survived it, and may be a program that acknowledges only full batches.
      if (this.#isolated.has(item.member)) item.crashes = 0;
      this.#repeat(now, item, { delayMs: undefined, reason: 'it was not acknowledged in time' }, out);
    }
    for (let item = this.#rests.take(now); item !== undefined; item = this.#rests.take(now)) this.#queueAgain(item);
  }

  /** The counts never fall, so an attempt that was given back is left out when it is made again. */
  #count(item: WorkItem): void {
    if (item.countedAttempt === item.attempt) return;
    item.countedAttempt = item.attempt;
    this.delivered += 1;
    if (item.attempt > 1) this.redelivered += 1;
  }

  /** The end of the leader is no reason to give up an event that may be in flight together with others. */
  #storedAttempt({ state, member, attempt, needsTurn }: WorkItem): number {
    if (needsTurn) return attempt - 1;
    const { attemptsMax } = this.#rules;
    return attempt >= attemptsMax && state === 'flying' && !this.#isolated.has(member) ? attemptsMax - 1 : attempt;
  }

  /** Gives an event from before the opening what is known of it. Returns the pause that it had left at the opening. */
  #restore(item: WorkItem): number {
    const note = this.#unoffered.get(item.sequence);
    this.#unoffered.delete(item.sequence);
    item.isStoredFirst = (this.#storedFirstLeft -= 1) >= 0;
    item.crashes = note?.crashes ?? 0;
    if (item.isStoredFirst || note !== undefined) this.#mayHaveNotes = true;
    return note?.restMs ?? 0;
  }

  /** Takes the next member that may have this event out of the turn. */
  #takeMember({ crashes, attempt }: WorkItem): number | undefined {
    const isAlone = crashes > 1 || (crashes === 1 && attempt + 1 >= this.#rules.attemptsMax);
    if (!isAlone && this.#isolated.size === 0) return this.#ready.shift();
    const busy = isAlone ? this.#listBusy() : this.#isolated;
    const index = this.#ready.findIndex((one) => !busy.has(one));
    const [member] = index < 0 ? [] : this.#ready.splice(index, 1);
    if (isAlone && member !== undefined) this.#isolated.add(member);
    return member;
  }

  #listBusy(): ReadonlySet<number> {
    const busy = new Set<number>();
    for (let item = this.#flights.first; item !== undefined; item = item.nextFlying) busy.add(item.member);
    return busy;
  }

  #endFlight(item: WorkItem): void {
    item.needsTurn = false;
    this.#flights.remove(item);
    if (this.#isolated.size > 0) this.#isolated.delete(item.member);
  }

  #takeQueued(): WorkItem | undefined {
    for (;;) {
      const item = this.#blocked ?? this.#again.shift() ?? this.#queue.shift();
      this.#blocked = undefined;
      // Acknowledged while it waited.
      if (item === undefined || item.state === 'queued') return item;
    }
  }

  #repeat(
    now: number,
    item: WorkItem,
    why: { readonly delayMs: number | undefined; readonly reason: string },
    out: ConsumerEffects,
  ): void {
    if (item.attempt >= this.#rules.attemptsMax) {
      this.#bury(item, why.reason, out);
      return;
    }
    this.#endFlight(item);
    const { retryMs: backoffMs, retryMaxMs: backoffMaxMs } = this.#rules;
    const delayMs = why.delayMs ?? retryDelayMs({ backoffMs, backoffMaxMs }, item.attempt - 1);
    if (delayMs === 0) this.#queueAgain(item);
    else this.#rest(item, now + delayMs);
  }

  #rest(item: WorkItem, dueMs: number): void {
    item.state = 'resting';
    item.dueMs = dueMs;
    this.#mayHaveNotes = true;
    this.#rests.add(item);
  }

  #queueAgain(item: WorkItem): void {
    item.state = 'queued';
    enqueue(this.#again, item);
  }

  #bury(item: WorkItem, reason: string, out: ConsumerEffects): void {
    if (item.state === 'flying') this.#endFlight(item);
    item.state = 'burying';
    this.deadLettered += 1;
    out.bury(item.sequence, item.attempt, reason, item.crashes > 0);
  }

  #finish(item: WorkItem, out: ConsumerEffects): void {
    if (item.state === 'flying') this.#endFlight(item);
    // A follower of an event that is itself behind stays behind: it gets the place of this one.
    const wasBehind = item.state === 'behind';
    item.state = 'finished';
    this.#work.remove(item);
    this.#bySequence.delete(item.sequence);
    const { follower } = item;
    if (wasBehind) this.#unchain(item);
    else if (follower !== undefined) {
      follower.state = 'queued';
      enqueue(this.#queue, follower);
    }
    if (this.#lastOfKey.get(item.key) === item) this.#lastOfKey.delete(item.key);
    out.forget(item.sequence);
  }

  /** Takes an event that waits behind another one out of the chain of its key. Rare: it was acknowledged before its delivery. */
  #unchain(item: WorkItem): void {
    for (const other of this.#bySequence.values()) {
      if (other.follower !== item) continue;
      other.follower = item.follower;
      if (item.follower === undefined) this.#lastOfKey.set(item.key, other);
      return;
    }
  }
}

/** Events that were finished while they waited are still in a queue; when it is full, they make way. */
function enqueue(queue: BoundedQueue<WorkItem>, item: WorkItem): void {
  if (queue.push(item)) return;
  const waiting: WorkItem[] = [];
  for (let one = queue.shift(); one !== undefined; one = queue.shift()) if (one.state === 'queued') waiting.push(one);
  for (const one of waiting) queue.push(one);
  assert(queue.push(item), 'no more open events than a queue takes');
}

function copyQueue(queue: BoundedQueue<WorkItem>, max: number): BoundedQueue<WorkItem> {
  const copy = new BoundedQueue<WorkItem>(max);
  for (let item = queue.shift(); item !== undefined; item = queue.shift()) copy.push(item);
  return copy;
}

/** Events that may be open for each one that may be in flight. */
const openFactor = 2;
