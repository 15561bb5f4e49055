/** One update that waits to be sent. */
interface Update {
  /** Identifies what the update is about. A newer update with the same subject replaces it. */
  readonly subject: number;
  readonly bytes: Uint8Array;
  /** Transmissions that count towards the limit: the actual ones, plus any that `add` has skipped. */
  countTowardsLimit: number;
  /** Actual transmissions. */
  actualSends: number;
  /** False once the update was replaced or removed. It is then deleted lazily from its list. */
  isCurrent: boolean;
  isFresh: boolean;
}

/** How long an update is fresh: for `transmissionFraction` of its transmissions, but at least `transmissionsMin`. */
export interface Freshness {
  readonly transmissionFraction: number;
  readonly transmissionsMin: number;
}

/** A datagram that updates are written into. */
export interface UpdateTarget {
  /** Appends the bytes if they fit. Returns whether they did. */
  addBytes(bytes: Uint8Array): boolean;
  readonly space: number;
}

/**
 * The queue of updates that gossip spreads through the cluster, such as "member x is suspect", in encoded form. With n
 * members, each is sent `factor * ceil(log10(n + 1))` times: first those that were sent least often, and among those
 * the newest. There is one list per transmission count, so packing takes time only for the updates that it packs.
 *
 * An update is fresh during its first transmissions, and then justifies a datagram of its own. Later transmissions
 * mostly reach members that already know; they compensate for lost packets and can be piggybacked on other traffic.
 */
export class Dissemination {
  readonly #factor: number;
  readonly #updatesMax: number;
  readonly #freshness: Freshness;
  /** One list of updates for each transmission count, oldest first. */
  readonly #queues: Update[][] = [];
  readonly #bySubject = new Map<number, Update>();
  #dropped = 0;
  #freshCount = 0;

  constructor(factor: number, max: number, freshness: Freshness) {
    this.#factor = factor;
    this.#updatesMax = max;
    this.#freshness = freshness;
  }

  /** Number of updates that are still to be sent. */
  get size(): number {
    return this.#bySubject.size;
  }

  /** True if any update is fresh. */
  get hasFresh(): boolean {
    return this.#freshCount > 0;
  }

  /** Number of updates that were dropped because the queue was full. */
  get dropped(): number {
    return this.#dropped;
  }

  /** How often an update is transmitted in a cluster of this size. */
  transmissions(memberCount: number): number {
    return this.#factor * Math.ceil(Math.log10(memberCount + 1));
  }

  /**
   * Queues an update, replacing an older one about the same subject.
   *
   * An update that adds little information, such as a second accusation of a suspect, needs fewer transmissions. With
   * `skippedSends` above 0, it starts as if it had been sent that many times. It never starts ahead of the update that
   * it replaces, whose information must still reach everyone. Such an update is fresh only while the replaced update
   * would still be.
   */
  add(subject: number, bytes: Uint8Array, skippedSends = 0): void {
    const replaced = this.#bySubject.get(subject);
    const wasFresh = replaced?.isFresh ?? false;
    if (replaced !== undefined) this.#retire(replaced);
    else if (this.#bySubject.size >= this.#updatesMax) this.#dropMostSent();
    const countTowardsLimit = Math.max(0, Math.min(replaced?.countTowardsLimit ?? skippedSends, skippedSends));
    const isNew = skippedSends === 0 || replaced === undefined;
    const isFresh = skippedSends === 0 || wasFresh;
    const update = {
      subject,
      bytes,
      countTowardsLimit,
      actualSends: isNew ? 0 : replaced.actualSends,
      isCurrent: true,
      isFresh,
    };
    if (isFresh) this.#freshCount += 1;
    this.#bySubject.set(subject, update);
    this.#queueFor(countTowardsLimit).push(update);
  }

  has(subject: number): boolean {
    return this.#bySubject.has(subject);
  }

  forget(subject: number): void {
    const update = this.#bySubject.get(subject);
    if (update === undefined) return;
    this.#retire(update);
    this.#bySubject.delete(subject);
  }

  /** Packs as many updates as fit, and counts a transmission for each. Returns how many were packed. */
  pack(target: UpdateTarget, memberCount: number): number {
    if (this.#bySubject.size === 0) return 0;
    const limit = this.transmissions(memberCount);
    let packed = 0;
    // Collect first and count afterwards, so that no update is packed twice.
    const packedUpdates: Update[] = [];
    for (let count = 0; count < this.#queues.length && target.space > updateBytesMin; count += 1) {
      packed += this.#packQueue(count, target, packedUpdates);
    }
    const { transmissionFraction: share, transmissionsMin } = this.#freshness;
    const freshTransmissions = Math.max(transmissionsMin, limit * share);
    for (const update of packedUpdates) {
      update.countTowardsLimit += 1;
      update.actualSends += 1;
      if (update.actualSends >= freshTransmissions) this.#markNotFresh(update);
      if (update.countTowardsLimit >= limit) this.forget(update.subject);
      else this.#queueFor(update.countTowardsLimit).push(update);
    }
    return packed;
  }

  #markNotFresh(update: Update): void {
    if (update.isFresh) this.#freshCount -= 1;
    update.isFresh = false;
  }

  #retire(update: Update): void {
    update.isCurrent = false;
    this.#markNotFresh(update);
  }

  #packQueue(count: number, target: UpdateTarget, packedUpdates: Update[]): number {
    const queue = this.#queues[count] ?? [];
    let packed = 0;
    let misfitCount = 0;
    for (let index = queue.length - 1; index >= 0; index -= 1) {
      const update = queue[index];
      if (update === undefined) continue;
      if (!update.isCurrent) {
        queue.splice(index, 1);
      } else if (target.addBytes(update.bytes)) {
        queue.splice(index, 1);
        packedUpdates.push(update);
        packed += 1;
      } else {
        misfitCount += 1;
        if (misfitCount >= misfitsMax) break;
      }
    }
    return packed;
  }

  #dropMostSent(): void {
    for (let count = this.#queues.length - 1; count >= 0; count -= 1) {
      const queue = this.#queues[count] ?? [];
      for (let update = queue.shift(); update !== undefined; update = queue.shift()) {
        if (!update.isCurrent) continue;
        this.forget(update.subject);
        this.#dropped += 1;
        return;
      }
    }
  }

  #queueFor(count: number): Update[] {
    while (this.#queues.length <= count) this.#queues.push([]);
    return this.#queues[count] ?? [];
  }
}

/** No update fits into less space than this. */
const updateBytesMin = 16;
/** Number of updates that do not fit after which packing moves on to the next list. */
const misfitsMax = 4;
