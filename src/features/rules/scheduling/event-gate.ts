import type { BusEvent } from '../../../cluster/bus/api.ts';
import { must } from '../../../base/assert.ts';
import type { CancelToken } from '../../../base/cancel.ts';
import type { Clock } from '../../../base/clock.ts';
import type { WorkMeter } from '../../../expression/work-meter.ts';
import type { RuleMonitor } from '../rule-monitor.ts';
import { messageToHeapBytes } from '../quota/heap-bytes.ts';
import { RuleScheduler } from './rule-scheduler.ts';
import { OperatorQueue } from './operator-queue.ts';

export interface EventGateDeps {
  readonly clock: Clock;
  readonly cancel: CancelToken;
  readonly monitor: RuleMonitor;
  /** True if the rule is at its concurrency limit. Call `EventGate.wake` when that ends. */
  isFull(): boolean;
  /**
   * Processes an event. It throws or rejects only for an event with an id, whose sender waits for an acknowledgement.
   * `id` and `isOwn` are passed through unchanged.
   */
  take(event: BusEvent, id?: string, isOwn?: boolean): void | Promise<void>;
}

interface QueuedEvent {
  readonly run: () => void;
  /** Set only for an event whose sender waits for an acknowledgement. */
  readonly reject?: (error: unknown) => void;
}

/**
 * Keeps the events of a rule in order while the work for one of them is paused. `RunningRule` passes each event through
 * it before evaluation. Only the rules of the cluster's operator have one, because a tenant's expressions never pause.
 *
 * A long expression continues in later turns of the event loop (`RuleScheduler`). Meanwhile the bus delivers more
 * events, and a small one would finish first: the command "off" could overtake the "on" before it.
 *
 * - Open: nothing is paused or queued. `take` runs the event synchronously, and allocates nothing.
 * - Closed (`isBusy`): from a pause until the queue is empty again. Both plain events from the bus and events that
 *   await an acknowledgement are queued. The queue advances while no work is paused and the rule is below
 *   `concurrencyMax`, a limit that the bus cannot apply to events that it has already delivered.
 */
export class EventGate {
  /** Schedules the work for events. Its pauses close the gate. */
  readonly scheduler: RuleScheduler;
  /** Schedules the outputs of a stateful rule. The outbox keeps them in order, so no event waits for them. */
  readonly outputScheduler: RuleScheduler;
  readonly #deps: EventGateDeps;
  readonly #queue: OperatorQueue<QueuedEvent>;

  constructor(deps: EventGateDeps, meter: WorkMeter) {
    this.#deps = deps;
    this.scheduler = new RuleScheduler({ ...deps, resumed: () => this.wake() }, meter);
    this.outputScheduler = new RuleScheduler({ ...deps, resumed: () => undefined }, meter);
    this.#queue = new OperatorQueue({
      ...deps,
      isBlocked: () => this.scheduler.isPausing || deps.isFull(),
      run: ({ run }) => run(),
      refuse: ({ reject }, error) => {
        reject?.(error);
        return reject !== undefined;
      },
    });
  }

  /** True if events are queued, or the work for an event is paused. */
  get isBusy(): boolean {
    return this.#queue.size > 0 || this.scheduler.isPausing;
  }

  /** Passes an event to the rule, or queues it if the gate is closed. */
  take(event: BusEvent, id?: string, isOwn?: boolean): void | Promise<void> {
    return this.isBusy ? this.#enqueue(event, id, isOwn) : this.#run(event, id, isOwn);
  }

  /** Switches the scheduler to the meter of this version of the rule, and returns the scheduler. */
  use({ meter }: { readonly meter: WorkMeter | undefined }): RuleScheduler {
    this.scheduler.meter = must(meter, 'the meter of a rule');
    return this.scheduler;
  }

  /** Call it when `isFull` may have become false. */
  wake(): void {
    this.#queue.wake();
  }

  /** Waits up to `waitMs` for queued events and paused work, and then drops the remaining events. */
  drain(waitMs: number): Promise<void> {
    return this.#queue.drain(waitMs, () => this.scheduler.isPausing);
  }

  #run(event: BusEvent, id: string | undefined, isOwn: boolean | undefined): void | Promise<void> {
    this.scheduler.beginEvent();
    return this.#deps.take(event, id, isOwn);
  }

  /**
   * Queues an event. For a plain event the bus gets no promise. Otherwise later events would wait in the queue of the
   * bus, which does not limit their bytes.
   */
  #enqueue(event: BusEvent, id: string | undefined, isOwn: boolean | undefined): void | Promise<void> {
    const bytes = messageToHeapBytes(event);
    const take = async (): Promise<void> => this.#run(event, id, isOwn);
    if (id === undefined) return void this.#queue.add({ run: () => void take() }, bytes);
    return new Promise((resolve, reject) => void this.#queue.add({ run: () => resolve(take()), reject }, bytes));
  }
}
