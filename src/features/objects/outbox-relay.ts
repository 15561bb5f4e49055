import type { CancelToken } from '../../base/cancel.ts';
import { errorText } from '../../base/errors.ts';
import { waitFor } from '../../base/time/waiting.ts';
import type { Concern, NodeHealth } from '../../host/node-health.ts';
import type { Placement } from '../../state/placement/api.ts';
import type { EventStream } from '../../state/streams/api.ts';
import { callKinds } from './object-wire.ts';
import { type OutboxWork, readOutbox } from './outbox.ts';
import type { TypeContext } from './type-context.ts';

export interface OutboxRelayDeps {
  readonly placement: Placement;
  readonly health: Pick<NodeHealth, 'addCheck'>;
  readonly stopRequested: CancelToken;
}

/** A stream or a job that has refused the latest delivery. */
interface Outage {
  readonly sinceMs: number;
  readonly lastMs: number;
  readonly error: unknown;
}

/**
 * Delivers the outboxes of the objects of one type that this node owns. It works beside the calls of an object, so a
 * stream that is down delays no method.
 *
 * The items of an object are delivered one at a time, and removed only afterwards. A former owner may still be
 * delivering them too. That keeps the order, because both go through the same items, and the targets drop repeats.
 */
export class OutboxRelay {
  readonly #type: TypeContext;
  readonly #deps: OutboxRelayDeps;
  /** The streams whose latest append has succeeded, by name. */
  readonly #streams = new Map<string, EventStream>();
  /** By target, such as `stream orders`. */
  readonly #outages = new Map<string, Outage>();

  constructor(type: TypeContext, deps: OutboxRelayDeps) {
    this.#type = type;
    this.#deps = deps;
    deps.health.addCheck(() => this.#listWarnings());
  }

  /** Delivers what an object has in its outbox now. Resolves with false if some of it is left, and never rejects. */
  async deliver(key: string): Promise<boolean> {
    const { role, clock, codec: wire } = this.#type;
    const { stopRequested } = this.#deps;
    const deliveredIds: string[] = [];
    try {
      try {
        for (const { id, work } of readOutbox(wire, await this.#call(key, []))) {
          await this.#send(work);
          deliveredIds.push(id);
        }
      } finally {
        if (deliveredIds.length > 0) await this.#call(key, deliveredIds);
      }
      return true;
    } catch (error) {
      // The next owner continues.
      if (stopRequested.cancelled || !role.owns(key)) return false;
      this.#type.logError('an object could not hand its work on, and will try again', key, error);
      // The number of deliveries at a time is limited, so this limits the rate of attempts, however many objects wait.
      await waitFor(clock, failurePauseMs, (listener) => stopRequested.listen(listener));
      return false;
    }
  }

  /** Makes a call of the kind `outbox`. */
  async #call(key: string, deliveredIds: readonly string[]): Promise<Uint8Array> {
    const { codec: wire, role, methodMsMax } = this.#type;
    const body = wire.writeCall(callKinds.outbox, '', deliveredIds);
    return this.#deps.placement.call({ role: role.name, key, body, timeoutMs: 2 * methodMsMax });
  }

  async #send(work: OutboxWork): Promise<void> {
    const { node, contexts, clock } = this.#type;
    const target = 'stream' in work ? `stream ${work.stream}` : `job ${work.job}`;
    const send = (): Promise<unknown> => ('stream' in work ? this.#append(work) : node.jobs.start(work.job, work.run));
    try {
      await (contexts === undefined ? send() : contexts.run({ meta: work.meta ?? {}, detached: true }, send));
      this.#outages.delete(target);
    } catch (error) {
      const lastMs = clock.now();
      this.#outages.set(target, { sinceMs: this.#outages.get(target)?.sinceMs ?? lastMs, lastMs, error });
      throw error;
    }
  }

  async #append({ stream: name, value, options }: Extract<OutboxWork, { stream: string }>): Promise<void> {
    const stream = this.#streams.get(name) ?? (await this.#type.node.streams.open(name));
    try {
      await stream.append(value, options);
      this.#streams.set(name, stream);
    } catch (error) {
      // The stream may have been removed and defined again.
      this.#streams.delete(name);
      throw error;
    }
  }

  #listWarnings(): readonly Concern[] {
    const { name, clock } = this.#type;
    // The objects that waited for a target may have moved to other nodes.
    for (const [target, { lastMs }] of this.#outages) if (clock.now() - lastMs > outageMs) this.#outages.delete(target);
    return [...this.#outages]
      .filter(([, { sinceMs, lastMs }]) => lastMs - sinceMs >= outageMs)
      .map(([target, { error }]) => ({
        kind: 'stopped',
        subject: `objects of the type ${name}, for ${target}`,
        message: `what they have handed on is waiting: ${errorText(error)}`,
        remedy: `make ${target} available; nothing is lost, and the delivery continues by itself`,
      }));
  }
}

const failurePauseMs = 1000;
/** A target that fails for this long gets a warning. A failover takes less. */
const outageMs = 30_000;
