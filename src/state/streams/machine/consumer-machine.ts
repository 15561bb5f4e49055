import { assert } from '../../../base/assert.ts';
import { BoundedQueue } from '../../../base/collections/bounded-queue.ts';
import { retryDelayMs } from '../../../base/time/backoff.ts';
import { RetryHeap } from './retry-heap.ts';
import { createWorkItem, FlightList, type WorkItem, WorkList } from './work-list.ts';

/** Limits and times of a consumer. */
export interface ConsumerRules {
  readonly ackWaitMs: number;
  readonly retryMs: number;
  readonly retryMaxMs: number;
  readonly attemptsMax: number;
  readonly inFlightMax: number;
}

/** The actions that the machine requests from its driver. */
export interface ConsumerEffects {
  /** Sends an event to a member. */
  deliver(member: number, sequence: number, attempt: number): void;
  /**
   * Stores an event in the dead-letter stream, and then calls `done`. Programs compare `reason`, so its strings MUST
   * NOT change.
   */
  deadLetter(sequence: number, attempt: number, reason: string, hasCrashed: boolean): void;
  /** Releases the bytes of a finished event. */
  forget(sequence: number): void;
}

/** Says whether a member may get an event with this version header. */
export type VersionFilter = (version: string) => boolean;

/** An event that was read and not finished when the state was stored. */
export interface OpenEvent {
  readonly sequence: number;
  readonly attempt: number;
}

/** The state that survives a restart. Events before `position` are finished, except those in `open`. */
export interface ConsumerState {
  readonly position: number;
  readonly open: readonly OpenEvent[];
}

/** A *note*: additional stored state of an open event. Most events need none. */
export interface EventNote extends OpenEvent {
  /** How often a member was lost while it had the event, since a handler last reported a result for it. */
  readonly crashes: number;
  /** The remaining delay before the next delivery. */
  readonly remainingDelayMs: number;
  /** The reason of the event's dead letter, while that has not been written. */
  readonly reason?: string;
}

/** A member's request to redeliver an event. */
interface RetryRequest {
  readonly delayMs?: number | undefined;
  /** Why the handler failed. */
  readonly error?: string | undefined;
  /** The attempt that has failed. */
  readonly attempt?: number | undefined;
}

/** What a leader knows when it opens a consumer: the time, the stored notes, and the end of the stream. */
export interface OpeningState {
  readonly now: number;
  readonly notes: readonly EventNote[];
  /** The end of the stream at the opening. Events before it may have been delivered without that being stored. */
  readonly end: number;
}

/**
 * Decides which member of a consumer gets which event, and when an event is redelivered. A _member_ is one handler or
 * loop of a program, identified by a number. The class does no I/O: `ConsumerCoordinator` drives it on the stream's
 * leader.
 *
 * The driver reads the stream and offers events in order, at most `offerCapacity` at a time. An offered event is _open_
 * until it is finished. It is `queued` for a member, `behind` an earlier event of its key, `flying` to or at a member,
 * `resting` until its retry, or `burying` while it is written to the dead-letter stream.
 *
 * Events of one key (by default the topic) are delivered one at a time, so they stay in order across members and
 * redeliveries. An event is redelivered if its result is not reported within `ackWaitMs`, or if its member leaves.
 * After `attemptsMax` deliveries it goes to the dead-letter stream. A late acknowledgement of an earlier delivery
 * counts, but a late failure does not.
 *
 * An event with a version goes only to a member whose `VersionFilter` accepts it. While there is none, the event is
 * `parked`: it uses no attempt, holds back only its own key, and is queued again when such a member joins.
 *
 * When a member is lost, any of its events may have crashed it. After a second crash, or for its last attempt, such an
 * event is *isolated*: its member gets no other event. A crash sends an event to the dead-letter stream only if it was
 * isolated. The member's process may run other consumers too, so the last attempt waits for an exclusive _turn_ if the
 * member supports that: it reports with `beginTurn` that nothing else runs there.
 */
export class ConsumerMachine {
  delivered = 0;
  redelivered = 0;
  deadLettered = 0;
  #rules: ConsumerRules;
  /** All unfinished events. */
  readonly #openEvents = new WorkList();
  readonly #bySequence = new Map<number, WorkItem>();
  readonly #inFlight = new FlightList();
  readonly #retryHeap = new RetryHeap();
  #queue: BoundedQueue<WorkItem>;
  /** Events to redeliver. They take priority over new ones in `#queue`. */
  #redeliveries: BoundedQueue<WorkItem>;
  /**
   * The next event, while it waits for a suitable member, such as an idle one for an event that must be isolated. No
   * other event overtakes it, or the members would never become idle.
   */
  #waitingForMember: WorkItem | undefined;
  /** Members that have an isolated event. */
  readonly #isolated = new Set<number>();
  /** Stored notes of events that have not been offered again since the opening. */
  readonly #pendingNotes: Map<number, EventNote>;
  readonly #openedAtMs: number;
  readonly #endAtOpening: number;
  /**
   * How many more events get the flag `isStoredFirst`, which makes the driver store each attempt before the delivery.
   *
   * A handler may run in the leader's own process. If an event crashes that process, an attempt that was only counted
   * in memory is lost, and the event would crash every restart. So the events that may have been delivered before this
   * opening get the flag. It costs a write, so only the first few do. That is enough: each start either gets past all
   * of them, or counts an attempt of the one that crashes it.
   */
  #storeFirstBudget: number;
  /** False while no event needs a note, which lets `notes` skip its scan. */
  #mayHaveNotes = false;
  /** The newest unfinished event of each key. */
  readonly #lastOfKey = new Map<string, WorkItem>();
  /** The *credit* of each member: how many more events it has requested. */
  readonly #credits = new Map<number, number>();
  /** The filters of the members that consume a typed event. The others get every version. */
  readonly #filters = new Map<number, VersionFilter>();
  readonly #parked = new Set<WorkItem>();
  /** Members with credit, in round-robin order. */
  #readyMembers: number[] = [];
  #readPosition: number;

  constructor(rules: ConsumerRules, position: number, opening: OpeningState = { now: 0, notes: [], end: 0 }) {
    this.#rules = rules;
    this.#pendingNotes = new Map(opening.notes.map((note) => [note.sequence, note]));
    this.#openedAtMs = opening.now;
    this.#endAtOpening = opening.end;
    this.#storeFirstBudget = rules.inFlightMax * openFactor;
    this.#readPosition = position;
    this.#queue = new BoundedQueue(rules.inFlightMax * openFactor);
    this.#redeliveries = new BoundedQueue(rules.inFlightMax * openFactor);
  }

  /** The lowest unfinished sequence. All events before it are finished. */
  get position(): number {
    return this.#openEvents.first?.sequence ?? this.#readPosition;
  }

  /** The sequence at which the driver continues reading. */
  get readPosition(): number {
    return this.#readPosition;
  }

  get inFlight(): number {
    return this.#inFlight.size;
  }

  /** Number of offered events that are not finished. */
  get open(): number {
    return this.#openEvents.size;
  }

  /**
   * Number of events that the driver may offer now, or 0 without members. It exceeds what the members can take, so that
   * events behind a busy key do not block others.
   */
  get offerCapacity(): number {
    if (this.#credits.size === 0) return 0;
    return Math.max(0, this.#rules.inFlightMax * openFactor - this.#openEvents.size);
  }

  /** The event that has waited longest for a member that knows its version. */
  get firstParked(): Pick<WorkItem, 'sequence' | 'version'> | undefined {
    return this.#parked.size === 0 ? undefined : this.#parked.values().next().value;
  }

  /** When `tick` is due; infinite if no deadline is pending. */
  get nextMs(): number {
    return Math.min(this.#inFlight.first?.dueMs ?? Number.POSITIVE_INFINITY, this.#retryHeap.nextMs);
  }

  /** Replaces the rules. Events in flight keep their deadlines, and open events beyond a lower limit stay open. */
  setRules(rules: ConsumerRules): void {
    this.#rules = rules;
    const max = Math.max(this.#queue.max, rules.inFlightMax * openFactor);
    this.#queue = copyQueue(this.#queue, max);
    this.#redeliveries = copyQueue(this.#redeliveries, max);
  }

  /** The state from which the consumer would resume if its leader stopped now. */
  state(): ConsumerState {
    const open: OpenEvent[] = [];
    for (let item = this.#openEvents.first; item !== undefined; item = item.next) {
      open.push({ sequence: item.sequence, attempt: this.#storedAttempt(item) });
    }
    return { position: this.#readPosition, open };
  }

  /**
   * Returns the notes to store with `state`. A crash of the leader cannot be recorded afterwards, so it is counted in
   * advance for each `isStoredFirst` event in flight. `isOrderlyStop` omits that, because the leader is stopping
   * without a crash.
   */
  notes(now: number, isOrderlyStop: boolean): readonly EventNote[] {
    const notes: EventNote[] = [];
    for (const note of this.#pendingNotes.values()) {
      notes.push({ ...note, remainingDelayMs: Math.max(0, this.#openedAtMs + note.remainingDelayMs - now) });
    }
    if (!this.#mayHaveNotes) return notes;
    this.#mayHaveNotes = false;
    for (let item = this.#openEvents.first; item !== undefined; item = item.next) {
      const crashes = item.crashes + Number(!isOrderlyStop && item.isStoredFirst && item.state === 'flying');
      const remainingDelayMs = item.state === 'resting' ? Math.max(0, item.dueMs - now) : 0;
      const needsNote = crashes > 0 || remainingDelayMs > 0 || item.reason !== undefined;
      if (needsNote) {
        notes.push({
          sequence: item.sequence,
          attempt: this.#storedAttempt(item),
          crashes,
          remainingDelayMs,
          ...(item.reason !== undefined && { reason: item.reason }),
        });
      }
      if (needsNote || item.isStoredFirst) this.#mayHaveNotes = true;
    }
    return notes;
  }

  /** The sequences of the events that a member has. */
  listInFlight(member: number): readonly number[] {
    const sequences: number[] = [];
    for (let item = this.#inFlight.first; item !== undefined; item = item.nextFlying) {
      if (item.member === member) sequences.push(item.sequence);
    }
    return sequences;
  }

  /** Adds the next event of the stream. Sequences must increase, and skipped ones count as finished. */
  offer(sequence: number, key: string, attempt = 0, version?: string): void {
    const item = createWorkItem(sequence, key, version);
    item.attempt = attempt;
    this.#readPosition = Math.max(this.#readPosition, sequence + 1);
    this.#bySequence.set(sequence, item);
    this.#openEvents.append(item);
    const previousOfKey = this.#lastOfKey.get(key);
    this.#lastOfKey.set(key, item);
    const remainingDelayMs = sequence < this.#endAtOpening ? this.#applyNote(item) : 0;
    if (previousOfKey !== undefined) {
      // Wait behind the previous event of the same key.
      previousOfKey.nextOfKey = item;
      item.state = 'behind';
    } else if (remainingDelayMs > 0) this.#scheduleRetry(item, this.#openedAtMs + remainingDelayMs);
    else enqueue(this.#queue, item);
  }

  /** Advances the read position to `sequence`. Earlier events that were not offered count as finished. */
  skipTo(sequence: number): void {
    this.#readPosition = Math.max(this.#readPosition, sequence);
    for (const one of this.#pendingNotes.keys()) if (one < sequence) this.#pendingNotes.delete(one);
  }

  /** Restricts the versions that a member gets. It must precede the member's first credit. */
  setFilter(member: number, filter: VersionFilter): void {
    this.#filters.set(member, filter);
  }

  /** Lets a member receive `count` more events. The first call registers the member. */
  addCredit(member: number, count: number): void {
    if (!this.#credits.has(member)) this.#unparkFor(member);
    const credit = this.#credits.get(member) ?? 0;
    this.#credits.set(member, credit + count);
    if (credit === 0 && count > 0) this.#readyMembers.push(member);
  }

  /** True from the delivery of an isolated event's last attempt until `beginTurn`. */
  needsTurn(sequence: number): boolean {
    return this.#bySequence.get(sequence)?.needsTurn === true;
  }

  /**
   * Reports that no other event runs in the member's process, so the delivery now counts as an attempt. Returns false
   * if the member no longer has the event.
   */
  beginTurn(sequence: number, member: number | undefined): boolean {
    const item = this.#bySequence.get(sequence);
    if (item?.needsTurn !== true || item.member !== member) return false;
    item.needsTurn = false;
    return true;
  }

  /**
   * Removes a member. Its events are redelivered to others. Their deliveries count as attempts, because one of them may
   * have crashed the member.
   */
  leave(now: number, member: number, effects: ConsumerEffects): void {
    this.#readyMembers = this.#readyMembers.filter((one) => one !== member);
    const items = this.listInFlight(member).flatMap((sequence) => this.#bySequence.get(sequence) ?? []);
    const wasIsolated = this.#isolated.has(member);
    for (const item of items) {
      // The event was still waiting for its turn, so no handler has seen it.
      if (item.needsTurn) {
        this.giveBack(item.sequence, member);
        continue;
      }
      item.crashes += 1;
      this.#mayHaveNotes = true;
      // An event that was not isolated may be innocent, so it keeps at least one attempt.
      if (!wasIsolated) item.attempt = Math.min(item.attempt, this.#rules.attemptsMax - 1);
      this.#redeliver(now, item, { delayMs: 0, reason: 'its consumer left' }, effects);
    }
    this.#credits.delete(member);
    this.#filters.delete(member);
  }

  /**
   * Delivers as many events as the members can take. The driver calls it last in each turn of the event loop. If it
   * returns true, the driver MUST store the state before it sends these events.
   */
  deliver(now: number, effects: ConsumerEffects): boolean {
    let isStoredFirst = false;
    while (this.#readyMembers.length > 0 && this.#inFlight.size < this.#rules.inFlightMax) {
      const item = this.#takeQueued();
      if (item === undefined) break;
      if (item.reason !== undefined || item.attempt >= this.#rules.attemptsMax) {
        // The previous leader has not written this dead letter. It has left no reason if it crashed, or if it stopped
        // during an isolated last attempt.
        this.#deadLetter(item, item.reason ?? 'it failed too often', effects);
        continue;
      }
      const member = this.#takeMember(item);
      if (member === undefined) {
        if (this.#parkIfRefused(item)) continue;
        this.#waitingForMember = item;
        break;
      }
      isStoredFirst ||= item.isStoredFirst;
      const credit = (this.#credits.get(member) ?? 0) - 1;
      this.#credits.set(member, credit);
      if (credit > 0) this.#readyMembers.push(member);
      item.state = 'flying';
      item.member = member;
      item.attempt += 1;
      const isLastAttempt = item.attempt >= this.#rules.attemptsMax;
      item.needsTurn = isLastAttempt && this.#isolated.has(member);
      item.dueMs = now + this.#rules.ackWaitMs;
      this.#countDelivery(item);
      this.#inFlight.append(item);
      effects.deliver(member, item.sequence, item.attempt);
    }
    return isStoredFirst;
  }

  /** Finishes an event, whichever delivery is acknowledged. Returns false if it was already finished. */
  done(sequence: number, effects: ConsumerEffects): boolean {
    const item = this.#bySequence.get(sequence);
    if (item === undefined) return false;
    this.#finish(item, effects);
    return true;
  }

  /** Finishes all events up to and including `sequence`, also those that were not read yet. */
  doneUpTo(sequence: number, effects: ConsumerEffects): void {
    for (
      let item = this.#openEvents.first;
      item !== undefined && item.sequence <= sequence;
      item = this.#openEvents.first
    ) {
      this.#finish(item, effects);
    }
    this.skipTo(sequence + 1);
  }

  /** Schedules a redelivery after `delayMs`, or after the default backoff. */
  later(now: number, sequence: number, { delayMs, error, attempt }: RetryRequest, effects: ConsumerEffects): void {
    const item = this.#bySequence.get(sequence);
    if (item?.state !== 'flying') return;
    // The handler of an earlier attempt may outlive its deadline or its leader. The current attempt can still succeed.
    if (attempt !== undefined && attempt < item.attempt) return;
    item.crashes = 0;
    const reason = error === undefined ? 'its handler failed' : `its handler failed: ${error}`;
    this.#redeliver(now, item, { delayMs, reason }, effects);
  }

  /**
   * Takes back an event that no handler has seen from a stopping member. The delivery does not count, and the member
   * gets no more events.
   */
  giveBack(sequence: number, member: number | undefined): void {
    const item = this.#bySequence.get(sequence);
    if (item?.state !== 'flying' || item.member !== member) return;
    this.#credits.set(member, 0);
    this.#readyMembers = this.#readyMembers.filter((one) => one !== member);
    this.#endFlight(item);
    item.attempt -= 1;
    this.#queueAgain(item);
  }

  /** Sends an event to the dead-letter stream without further attempts. */
  never(sequence: number, reason: string, effects: ConsumerEffects): void {
    const item = this.#bySequence.get(sequence);
    if (item !== undefined && item.state !== 'burying') this.#deadLetter(item, reason, effects);
  }

  /** Restarts the `ackWaitMs` deadline of an event. */
  stillWorking(now: number, sequence: number): void {
    const item = this.#bySequence.get(sequence);
    if (item?.state !== 'flying') return;
    this.#inFlight.remove(item);
    item.dueMs = now + this.#rules.ackWaitMs;
    this.#inFlight.append(item);
  }

  /** Handles expired acknowledgement deadlines and retry delays. */
  tick(now: number, effects: ConsumerEffects): void {
    for (let item = this.#inFlight.first; item !== undefined && item.dueMs <= now; item = this.#inFlight.first) {
      // The deadline has passed and the member is still there, so its isolated event did not crash it, and is no longer
      // a suspect. Keeping it isolated could stall a program that acknowledges only after it has collected several
      // events.
      if (this.#isolated.has(item.member)) item.crashes = 0;
      this.#redeliver(now, item, { delayMs: undefined, reason: 'it was not acknowledged in time' }, effects);
    }
    for (let item = this.#retryHeap.take(now); item !== undefined; item = this.#retryHeap.take(now)) {
      this.#queueAgain(item);
    }
  }

  /**
   * Counts a delivery. The counters never decrease, so an attempt that was given back is not counted again when it is
   * repeated.
   */
  #countDelivery(item: WorkItem): void {
    if (item.countedAttempt === item.attempt) return;
    item.countedAttempt = item.attempt;
    this.delivered += 1;
    if (item.attempt > 1) this.redelivered += 1;
  }

  /**
   * The attempt count to store for an event. A delivery that still waits for its turn does not count yet. Nor does a
   * last attempt in flight that is not isolated: if the leader stopped now, the event would go to the dead-letter
   * stream through no fault of its own.
   */
  #storedAttempt({ state, member, attempt, needsTurn }: WorkItem): number {
    if (needsTurn) return attempt - 1;
    const { attemptsMax } = this.#rules;
    return attempt >= attemptsMax && state === 'flying' && !this.#isolated.has(member) ? attemptsMax - 1 : attempt;
  }

  /**
   * Applies the stored note to an event from before the opening. Returns the retry delay that it had left at the
   * opening.
   */
  #applyNote(item: WorkItem): number {
    const note = this.#pendingNotes.get(item.sequence);
    this.#pendingNotes.delete(item.sequence);
    item.isStoredFirst = (this.#storeFirstBudget -= 1) >= 0;
    item.crashes = note?.crashes ?? 0;
    item.reason = note?.reason;
    if (item.isStoredFirst || note !== undefined) this.#mayHaveNotes = true;
    return note?.remainingDelayMs ?? 0;
  }

  /** Removes the next member that is eligible for this event from `#readyMembers`, and returns it. */
  #takeMember(item: WorkItem): number | undefined {
    const { crashes, attempt } = item;
    const needsIsolation = crashes > 1 || (crashes === 1 && attempt + 1 >= this.#rules.attemptsMax);
    const takesNext = !needsIsolation && this.#isolated.size === 0 && this.#accepts(this.#readyMembers[0] ?? -1, item);
    if (takesNext) return this.#readyMembers.shift();
    const busy = needsIsolation ? this.#listBusy() : this.#isolated;
    const index = this.#readyMembers.findIndex((one) => !busy.has(one) && this.#accepts(one, item));
    const [member] = index < 0 ? [] : this.#readyMembers.splice(index, 1);
    if (needsIsolation && member !== undefined) this.#isolated.add(member);
    return member;
  }

  #accepts(member: number, { version }: WorkItem): boolean {
    return version === undefined || this.#filters.get(member)?.(version) !== false;
  }

  /** Parks an event, and returns true, if no member accepts its version. */
  #parkIfRefused(item: WorkItem): boolean {
    for (const member of this.#credits.keys()) if (this.#accepts(member, item)) return false;
    item.state = 'parked';
    this.#parked.add(item);
    return true;
  }

  #unparkFor(member: number): void {
    for (const item of this.#parked) {
      if (!this.#accepts(member, item)) continue;
      this.#parked.delete(item);
      this.#queueAgain(item);
    }
  }

  #listBusy(): ReadonlySet<number> {
    const busy = new Set<number>();
    for (let item = this.#inFlight.first; item !== undefined; item = item.nextFlying) busy.add(item.member);
    return busy;
  }

  #endFlight(item: WorkItem): void {
    item.needsTurn = false;
    this.#inFlight.remove(item);
    if (this.#isolated.size > 0) this.#isolated.delete(item.member);
  }

  #takeQueued(): WorkItem | undefined {
    for (;;) {
      const item = this.#waitingForMember ?? this.#redeliveries.shift() ?? this.#queue.shift();
      this.#waitingForMember = undefined;
      // Skip events that were acknowledged while they were queued.
      if (item === undefined || item.state === 'queued') return item;
    }
  }

  #redeliver(
    now: number,
    item: WorkItem,
    why: { readonly delayMs: number | undefined; readonly reason: string },
    effects: ConsumerEffects,
  ): void {
    if (item.attempt >= this.#rules.attemptsMax) {
      this.#deadLetter(item, why.reason, effects);
      return;
    }
    this.#endFlight(item);
    const { retryMs: backoffMs, retryMaxMs: backoffMaxMs } = this.#rules;
    const delayMs = why.delayMs ?? retryDelayMs({ backoffMs, backoffMaxMs }, item.attempt - 1);
    if (delayMs === 0) this.#queueAgain(item);
    else this.#scheduleRetry(item, now + delayMs);
  }

  #scheduleRetry(item: WorkItem, dueMs: number): void {
    item.state = 'resting';
    item.dueMs = dueMs;
    this.#mayHaveNotes = true;
    this.#retryHeap.add(item);
  }

  #queueAgain(item: WorkItem): void {
    item.state = 'queued';
    enqueue(this.#redeliveries, item);
  }

  #deadLetter(item: WorkItem, reason: string, effects: ConsumerEffects): void {
    if (item.state === 'flying') this.#endFlight(item);
    else this.#parked.delete(item);
    item.state = 'burying';
    item.reason = reason;
    this.#mayHaveNotes = true;
    this.deadLettered += 1;
    effects.deadLetter(item.sequence, item.attempt, reason, item.crashes > 0);
  }

  #finish(item: WorkItem, effects: ConsumerEffects): void {
    if (item.state === 'flying') this.#endFlight(item);
    else this.#parked.delete(item);
    // If the event was itself waiting behind another one, its successor takes its place and keeps waiting.
    const wasBehind = item.state === 'behind';
    item.state = 'finished';
    this.#openEvents.remove(item);
    this.#bySequence.delete(item.sequence);
    const { nextOfKey } = item;
    if (wasBehind) this.#unlinkFromKey(item);
    else if (nextOfKey !== undefined) {
      nextOfKey.state = 'queued';
      enqueue(this.#queue, nextOfKey);
    }
    if (this.#lastOfKey.get(item.key) === item) this.#lastOfKey.delete(item.key);
    effects.forget(item.sequence);
  }

  /**
   * Unlinks a waiting event from the chain of its key. This is rare: the event was acknowledged before its delivery.
   */
  #unlinkFromKey(item: WorkItem): void {
    for (const other of this.#bySequence.values()) {
      if (other.nextOfKey !== item) continue;
      other.nextOfKey = item.nextOfKey;
      if (item.nextOfKey === undefined) this.#lastOfKey.set(item.key, other);
      return;
    }
  }
}

/**
 * Adds an item to a queue. Events that were finished while queued stay in the queue, and are purged only when it is
 * full.
 */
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

/** Number of events that may be open for each one that may be in flight. */
const openFactor = 2;
