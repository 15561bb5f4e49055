import type { BusEvent } from '../../../cluster/bus/api.js';
import { must } from '../../../base/assert.js';
import type { CancelToken } from '../../../base/cancel.js';
import type { Clock } from '../../../base/clock.js';
import type { WorkMeter } from '../../../expression/work-meter.js';
import type { RuleMonitor } from '../rule-monitor.js';
import { messageToHeapBytes } from '../quota/heap-bytes.js';
import { RuleScheduler } from './rule-scheduler.js';
import { OperatorQueue } from './operator-queue.js';

/** What a gate needs. */
export interface EventGateDeps {
  readonly clock: Clock;
  readonly cancel: CancelToken;
  readonly monitor: RuleMonitor;
  /** True if the rule handles as many events as it may. Call `wake` when that ends. */
  isFull(): boolean;
  /** Only an event with an id makes it throw or reject. */
  take(event: BusEvent, id?: string, isOwn?: boolean): void | Promise<void>;
}

interface Waiting {
  readonly run: () => void;
  /** Only for an event whose sender waits. */
  readonly reject?: (error: unknown) => void;
}

/**
 * Keeps the events of an operator's rule in order while the work for one of them pauses. It is stage 2 in the comment of `RunningRule`.
 *
 * A long expression continues in later turns of the event loop (`RuleScheduler`). Meanwhile the bus delivers further events, and a small one would
 * finish first: the command "off" could overtake the "on" before it.
 *
 * - Open: nothing pauses or waits. `take` runs the event at once, and allocates nothing.
 * - Closed (`isBusy`): from a pause until the queue is empty again. Plain and acknowledged events wait alike. The queue moves while no work
 *   pauses and the rule is below `concurrencyMax`, which the bus cannot apply to events that it has handed over.
 */
export class EventGate {
  /** For the work of events. Its pauses close the gate. */
  readonly scheduler: RuleScheduler;
  /** For the outputs of a rule with state. Its outbox keeps their order, so no event waits for them. */
  readonly outputScheduler: RuleScheduler;
  readonly #deps: EventGateDeps;
  readonly #queue: OperatorQueue<Waiting>;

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

  /** True if the rule has events that it has not finished, because work pauses. */
  get isBusy(): boolean {
    return this.#queue.size > 0 || this.scheduler.isPausing;
  }

  /** Gives an event to the rule, now or when its turn comes. */
  take(event: BusEvent, id?: string, isOwn?: boolean): void | Promise<void> {
    return this.isBusy ? this.#enqueue(event, id, isOwn) : this.#run(event, id, isOwn);
  }

  /** Returns the scheduler, which counts for this version of the rule from now on. */
  use({ meter }: { readonly meter: WorkMeter | undefined }): RuleScheduler {
    const used = must(meter, 'the meter of a rule');
    const { monitor } = this.#deps;
    used.warn = () => monitor.warnOfLongWork(used.stepsMax);
    this.scheduler.meter = used;
    return this.scheduler;
  }

  /** Call it when `isFull` may have become false. */
  wake(): void {
    this.#queue.wake();
  }

  /** Waits up to this time for the events and the work that pauses, and drops the other events. */
  drain(waitMs: number): Promise<void> {
    return this.#queue.drain(waitMs, () => this.scheduler.isPausing);
  }

  #run(event: BusEvent, id: string | undefined, isOwn: boolean | undefined): void | Promise<void> {
    this.scheduler.beginEvent();
    return this.#deps.take(event, id, isOwn);
  }

  /** The bus gets no promise for a plain event, or later ones would wait in its queue, where nobody counts their bytes. */
  #enqueue(event: BusEvent, id: string | undefined, isOwn: boolean | undefined): void | Promise<void> {
    const bytes = messageToHeapBytes(event);
    const take = async (): Promise<void> => this.#run(event, id, isOwn);
    if (id === undefined) return void this.#queue.add({ run: () => void take() }, bytes);
    return new Promise((resolve, reject) => void this.#queue.add({ run: () => resolve(take()), reject }, bytes));
  }
}
