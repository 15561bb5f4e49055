import type { RegistryEvent, RegistryLock } from '../../state/registry/api.ts';
import { checkLinearizable, type HistoryCall, type RegisterCall, registerModel } from '../linearizability.ts';

/** The fields of a lock that the checker reads. `isHeld` is read again when the next client acquires the lock. */
export type CheckedLock = Pick<RegistryLock, 'token' | 'isHeld'>;

/**
 * Checks what the clients of the registry, the cluster's consistent key-value store, have observed in a simulation.
 * Keys must be linearizable, and watches must skip no revision (the number of a commit). The one lock that the clients
 * use must have one holder at a time, and a write with an outdated fencing token must be refused. Each written value
 * must be unique.
 */
export class RegistryChecker {
  readonly faults: string[] = [];
  readonly #calls = new Map<string, HistoryCall<RegisterCall>[]>();
  /** The revision of each value that a client or a watch has seen. */
  readonly #revisions = new Map<string, number>();
  readonly #writesUnderLock: { readonly revision: number; readonly token: number }[] = [];
  /** The lock as the most recent client acquired it. It may have been released since. */
  #holder: CheckedLock | undefined;

  get lastRevision(): number {
    return Math.max(0, ...this.#revisions.values());
  }

  recordCall(path: string, call: HistoryCall<RegisterCall>): void {
    const calls = this.#calls.get(path) ?? [];
    this.#calls.set(path, calls);
    calls.push(call);
  }

  /** Records the revision of a value. Revision 0 means that the write was refused. */
  recordRevision(value: string, revision: number): void {
    const earlierRevision = this.#revisions.get(value) ?? revision;
    if (earlierRevision !== revision) this.faults.push(`${value} has the revisions ${earlierRevision} and ${revision}`);
    this.#revisions.set(value, revision);
  }

  recordLockAcquired(lock: CheckedLock): void {
    const { token } = lock;
    // The lock can expire before its client learns that it has acquired it, for example during a pause. Another client
    // may hold it by now, so there is nothing to compare.
    if (!lock.isHeld) return;
    if (this.#holder?.isHeld === true) this.faults.push(`tokens ${this.#holder.token} and ${token} are both held`);
    if (token <= (this.#holder?.token ?? 0)) this.faults.push(`token ${token} is not above the one before`);
    this.#holder = lock;
  }

  /** Records that the registry accepted a write under the lock with this token. */
  recordAcceptedWrite(token: number, revision: number): void {
    this.#writesUnderLock.push({ token, revision });
  }

  /** Records that the registry refused a write under this lock. */
  recordRefusedWrite({ token, isHeld }: CheckedLock): void {
    if (isHeld) this.faults.push(`the registry has ended the lock with token ${token}, but isHeld is true`);
  }

  /**
   * Runs the final checks, and returns all violations. `watches` has, for each watch, the events that it has received.
   */
  findViolations(watches: readonly (readonly RegistryEvent[])[]): readonly string[] {
    for (const events of watches) this.#checkWatch(events);
    for (const [path, calls] of this.#calls) {
      // A write whose response was lost may have taken effect at any time, or never, which multiplies the number of
      // orders that the linearizability check must try. So try first without the writes whose value no client has seen.
      // That usually suffices.
      const observedCalls = calls.filter(({ call }) => call.type !== 'write' || this.#revisions.has(call.value));
      if (checkLinearizable(registerModel, observedCalls) === 'legal') continue;
      const verdict = checkLinearizable(registerModel, calls);
      if (verdict !== 'legal') this.faults.push(`the history of ${path} is ${verdict}`);
    }
    const tokens = this.#writesUnderLock
      .toSorted((left, right) => left.revision - right.revision)
      .map(({ token }) => token);
    if (tokens.some((token, index) => token < (tokens[index - 1] ?? 0))) {
      this.faults.push('a stale token was accepted');
    }
    return this.faults;
  }

  #checkWatch(events: readonly RegistryEvent[]): void {
    const writeRevisions = [...this.#revisions.values()];
    let last = 0;
    for (const event of events) {
      const { revision } = event;
      const previousRevision = last;
      last = revision;
      // A change event must have a higher revision than the one before, and no known write may lie between the two.
      const isNext =
        revision > previousRevision && !writeRevisions.some((other) => other > previousRevision && other < revision);
      if (event.type !== 'snapshot' && !isNext) {
        this.faults.push(`a watch went from revision ${previousRevision} to ${revision}`);
      }
      for (const entry of event.type === 'snapshot' ? event.entries : event.changes) {
        if ('value' in entry) this.recordRevision(entry.value, entry.revision);
      }
    }
  }
}
