import type { Clock, MonotonicMs } from '../../base/clock.ts';
import type { ClusterError } from '../../base/errors.ts';
import type { RoleMachine } from './machine/role-machine.ts';
import { ResponsesChange, responsesKey, ResponseSweeper } from './stored-responses.ts';
import type { ArrivedCall, CallId } from './arrived-call.ts';
import type { SlotChanges } from './slot-changes.ts';

/**
 * Deduplicates repeatable calls on the node that owns their key. A caller resends such a call if its response was lost,
 * for example in a failover. It must not run twice concurrently, and must not run again once it has changed its record.
 *
 * So a resent call joins the run in progress, or gets the response that was stored and replicated with the change.
 * `SlotCalls` uses this class. A `slot` is the group of keys to which the call's key belongs.
 */
export class RepeatedCalls {
  /** Deletes stored responses when they expire. */
  readonly sweeper: ResponseSweeper;
  readonly #clock: Clock;
  readonly #machine: RoleMachine;
  readonly #changes: SlotChanges;
  readonly #running = new Map<string, SharedCall>();

  constructor(machine: RoleMachine, changes: SlotChanges, clock: Clock) {
    this.sweeper = new ResponseSweeper(machine, clock);
    this.#clock = clock;
    this.#machine = machine;
    this.#changes = changes;
  }

  /** Returns the call that must run now; `undefined` if the same call is already running, or has a stored response. */
  begin(slot: number, id: CallId, call: ArrivedCall): ArrivedCall | undefined {
    const name = `${id.caller} ${id.number}`;
    const running = this.#running.get(name);
    if (running !== undefined) {
      running.callers.push(call);
      return undefined;
    }
    const response = this.#readResponses(slot, responsesKey(call.key)).find(id);
    if (response === undefined) {
      const shared = new SharedCall(call, () => this.#running.delete(name));
      this.#running.set(name, shared);
      return shared;
    }
    // The change of the first run may not be replicated yet, so wait for that. If this node loses the slot first
    // (`replicaCount` is undefined), the caller retries at the next owner.
    this.#changes.whenConfirmed(slot, (replicaCount) => {
      if (replicaCount === undefined) call.moved(undefined);
      else call.respond(response);
    });
    return undefined;
  }

  /** Stores the response of a call together with its change. */
  storeResponse(slot: number, call: ArrivedCall, response: Uint8Array): void {
    const { id } = call;
    if (id === undefined) return;
    const key = responsesKey(call.key);
    const responses = this.#readResponses(slot, key);
    responses.add(id, response, Math.max(0, call.deadlineAt - this.#clock.now()));
    this.#changes.add(slot, key, responses, () => undefined);
    this.sweeper.scheduleCheck(slot, key);
  }

  /** Returns the stored responses of a record, including those that were added in this turn and are not yet written. */
  #readResponses(slot: number, key: string): ResponsesChange {
    const pending = this.#changes.findPending(slot, key);
    if (pending instanceof ResponsesChange) return pending;
    return new ResponsesChange(
      this.#machine.context.slots[slot]?.contents.records.get(key)?.value,
      this.#clock.wallMs(),
    );
  }
}

/** One run of a call that is shared by all of its attempts. Each attempt that is still waiting gets the result. */
class SharedCall implements ArrivedCall {
  readonly callers: ArrivedCall[];
  readonly #first: ArrivedCall;
  readonly #onEnded: () => void;

  constructor(first: ArrivedCall, onEnded: () => void) {
    this.#first = first;
    this.callers = [first];
    this.#onEnded = onEnded;
  }

  get key(): string {
    return this.#first.key;
  }

  get body(): Uint8Array {
    return this.#first.body;
  }

  get from(): string {
    return this.#first.from;
  }

  get id(): CallId | undefined {
    return this.#first.id;
  }

  get deadlineAt(): MonotonicMs {
    return this.#first.deadlineAt;
  }

  /** True when no attempt is waiting for the result any more. */
  get isOver(): boolean {
    return this.callers.every(({ isOver }) => isOver);
  }

  /** Signals that the handler is about to run. */
  entered(): void {
    this.#first.entered?.();
  }

  respond(response: Uint8Array): void {
    this.#end((call) => call.respond(response));
  }

  /** Redirects all attempts to another owner; `undefined` if it is unknown. */
  moved(owner: string | undefined): void {
    this.#end((call) => call.moved(owner));
  }

  fail(error: ClusterError, ran: boolean): void {
    this.#end((call) => call.fail(error, ran));
  }

  #end(notify: (call: ArrivedCall) => void): void {
    this.#onEnded();
    for (const call of this.callers) if (!call.isOver) notify(call);
  }
}
