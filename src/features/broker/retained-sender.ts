import { errorText } from '../../base/errors.ts';
import { countSteps } from '../../base/time/slices.ts';
import { nextTurn } from '../../base/time/waiting.ts';
import { lesserQos } from './machine/router.ts';
import type { Subscription } from './machine/session.ts';
import type { BrokerContext } from './broker-context.ts';
import type { ConnectionSession } from './session-entry.ts';

/**
 * Filters to process before yielding to the event loop. A read that fails immediately, as on a stopping broker, does
 * not yield by itself.
 */
const filtersPerTurn = 200;

/** Sends the retained messages for a client's new subscriptions, with backpressure. */
export class RetainedSender {
  readonly #context: BrokerContext;
  readonly #entry: ConnectionSession;
  readonly #onIdle: () => void;
  /** The subscriptions to serve, by filter string. The first one is in progress. */
  readonly #pendingSubscriptions = new Map<string, Subscription>();
  #isRunning = false;
  /** Resolves the wait in `#whenReady`. */
  #wake: (() => void) | undefined;
  /** Set when the connection has ended: the number of messages that may still be queued in the session. */
  #budgetAfterEnd: number | undefined;

  /** `onIdle` is called when all subscriptions have been served. */
  constructor(context: BrokerContext, entry: ConnectionSession, onIdle: () => void) {
    this.#context = context;
    this.#entry = entry;
    this.#onIdle = onIdle;
  }

  /** With `mayWait`, the read waits for a batch, unless it is queued behind another one. */
  add(subscription: Subscription, mayWait: boolean): void {
    this.#pendingSubscriptions.delete(subscription.text);
    this.#pendingSubscriptions.set(subscription.text, subscription);
    if (!this.#isRunning) void this.#run(mayWait ? subscription : undefined);
  }

  delete(text: string): void {
    this.#pendingSubscriptions.delete(text);
  }

  /** Resumes sending when the client may have capacity again. */
  proceed(): void {
    this.#wake?.();
    this.#wake = undefined;
  }

  /**
   * Called when the connection has ended. A persistent session does not get retained messages again when it is resumed,
   * so the remaining ones are still queued for it, up to half of its queue limit. A clean session gets none.
   */
  end(): void {
    this.#budgetAfterEnd = this.#entry.isStored ? Math.floor(this.#context.limits.queueMax / 2) : 0;
    this.proceed();
  }

  async #run(batched: Subscription | undefined): Promise<void> {
    this.#isRunning = true;
    const shouldYield = countSteps(filtersPerTurn);
    for (const [text, subscription] of this.#pendingSubscriptions) {
      try {
        if (this.#budgetAfterEnd !== 0) await this.#send(subscription, subscription === batched);
      } catch (error) {
        const why = `it did not get all retained messages: ${errorText(error)}`;
        if (this.#budgetAfterEnd === undefined) {
          this.#context.reports.add('unconfirmed', this.#entry.clientId, why, text);
        }
      }
      // The client may have subscribed to the same filter again meanwhile. That newer entry must stay.
      if (this.#pendingSubscriptions.get(text) === subscription) this.#pendingSubscriptions.delete(text);
      if (this.#budgetAfterEnd !== 0 && shouldYield()) await nextTurn(this.#context.clock);
    }
    this.#isRunning = false;
    this.#onIdle();
  }

  async #send(subscription: Subscription, mayWait: boolean): Promise<void> {
    const { text, filter, qos, id, mayRead } = subscription;
    const subscriptionIds = id === undefined ? undefined : [id];
    for await (const page of this.#context.readRetained(filter, mayWait)) {
      // The page is a lazy iterable, which skips a message that has been replaced by the time it is reached. So wait
      // before taking a message from it and not afterwards, or an outdated value could follow the new one.
      await this.#whenReady();
      for (const message of page) {
        if (this.#budgetAfterEnd === 0 || this.#pendingSubscriptions.get(text) !== subscription) return;
        if (mayRead?.(message.topic) === false) continue;
        if (this.#budgetAfterEnd !== undefined) this.#budgetAfterEnd -= 1;
        this.#entry.give(message, {
          qos: lesserQos(qos, message.qos),
          retain: true,
          subscriptionIds,
          shared: undefined,
        });
        if (!this.#entry.session.isReady) await this.#whenReady();
      }
    }
  }

  async #whenReady(): Promise<void> {
    while (this.#budgetAfterEnd === undefined && !this.#entry.session.isReady) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }
}
