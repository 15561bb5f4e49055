import type { Holding } from '../../../cluster/access/usage.ts';
import { tenantTurnsOf } from '../../../cluster/bus/tenant-turns.ts';
import { after, type CancelTimer } from '../../../base/clock.ts';
import { pingresp } from '../../../io/mqtt/machine/write-packet.ts';
import type { BrokerContext } from '../broker-context.ts';

export interface ThrottleDeps {
  readonly context: Pick<BrokerContext, 'clock' | 'reports' | 'traffic'>;
  /**
   * Accounts for the resources of the connection. Its `payer` is the user or tenant whose quotas apply, and its `usage`
   * tracks how much of them is used.
   */
  readonly holding: Holding;
  readonly clientId: string;
  readonly tenant: string | undefined;
}

/** Minimum wait for a tenant's time slice that is reported as throttling. Shorter waits occur in every burst. */
const reportedWaitMs = 200;
/** Shown to operators. "Steps" refers to the tenant's quota for the work of its rules. */
const tenantThrottledReason =
  'its tenant sends more than its rules, streams and bridges take; its rules may lack steps';
/** Number of short pauses that are combined into one, because a timer for each would be too expensive. */
const joinedPausesMax = 16;
/** A pause of at least this length is never combined with later ones. */
const joinedPauseMs = 100;
/** Minimum interval between pings that bypass the throttle. It is half of the shortest keep-alive period. */
const pingBypassIntervalMs = 500;
/**
 * The buffered messages of a closed connection are dropped if they would have to wait longer than this. Waiting slows
 * down a connected client, but not one that publishes, closes and reconnects, whose messages would pile up without end.
 */
const closedWaitMsMax = 30_000;

/**
 * Decides when the next packet of an MQTT client may be processed. `BufferingConnection` holds the packet meanwhile.
 * There are two limits:
 * - The quota `messagesPerSecondMax`, which all clients of one user share.
 * - Fair scheduling between tenants, by the scheduler that `tenantTurnsOf` returns. In each turn of the event loop, a
 *   tenant gets a time slice with a limited number of deliveries (one message to one recipient). Once that is used up,
 *   its clients wait for the next slice.
 *
 * The wait comes before the packet is processed. If it came afterwards, a client could escape it by reconnecting.
 */
export class MessageThrottle {
  readonly #deps: ThrottleDeps;
  /**
   * The current wait. `resumeEarly` lets the packet continue, and is set only when waiting for the tenant's time slice.
   */
  #pause: { readonly untilMs: number; readonly cancel: CancelTimer; readonly resumeEarly?: () => void } | undefined;
  /**
   * Packets pass regardless of the normal limit of their tenant's time slice, until the slice has this many deliveries.
   * It is 0, and has no effect, unless `extendTimeSlice` was called.
   */
  #extendedSliceDeliveriesMax = 0;
  /** Number of short pauses that were skipped since the last real one. */
  #skippedPauses = 0;
  #lastBypassedPingMs = -Infinity;

  constructor(deps: ThrottleDeps) {
    this.#deps = deps;
  }

  /** Creates a throttle, or returns `undefined` if the client has neither `messagesPerSecondMax` nor a tenant. */
  static find(deps: ThrottleDeps): MessageThrottle | undefined {
    // If the payer is a tenant, `part` is the individual user within it, who may have a separate quota.
    const { quotas, part } = deps.holding.payer;
    const perSecond = quotas.messagesPerSecondMax ?? part?.quotas.messagesPerSecondMax;
    return perSecond === undefined && deps.tenant === undefined ? undefined : new MessageThrottle(deps);
  }

  get isFarBehind(): boolean {
    return this.#pause !== undefined && this.#pause.untilMs - this.#deps.context.clock.now() > closedWaitMsMax;
  }

  /** Whether the heap has capacity for more buffered packets. */
  get hasCapacity(): boolean {
    const { usage, payer } = this.#deps.holding;
    return usage.hasCapacityToRetain(payer.owner);
  }

  /** Returns PINGRESP for a keep-alive ping. It must bypass the throttle, or the client would time out. */
  findPingResponse(packet: Uint8Array): Uint8Array | undefined {
    const { clock, traffic } = this.#deps.context;
    // 0xc0 is the first byte of a PINGREQ.
    if (packet[0] !== 0xc0 || packet.length !== 2 || clock.now() - this.#lastBypassedPingMs < pingBypassIntervalMs) {
      return undefined;
    }
    this.#lastBypassedPingMs = clock.now();
    traffic.bytesIn += packet.length;
    traffic.bytesOut += pingresp.length;
    return pingresp;
  }

  /** Charges a packet to the limits. Returns false if it must wait, and then calls `onDue` when it may be processed. */
  admit(packet: Uint8Array, onDue: () => void): boolean {
    const { holding, tenant } = this.#deps;
    const type = (packet[0] ?? 0) >> 4;
    // The numbers are MQTT packet types. A PUBLISH (3) always counts towards the quota. For a tenant, so do the types
    // above 7, such as SUBSCRIBE and PINGREQ, because a flood of them could delay other tenants. Acknowledgements (4 to
    // 7) and DISCONNECT (14) are free. Only a PUBLISH is also charged to the time slice.
    const isCounted = type === 3 || (tenant !== undefined && type > 7 && type !== 14);
    const waitMs = isCounted ? holding.usage.spendMessage(holding.payer) : 0;
    if (waitMs === 0) return type !== 3 || this.#chargeTimeSlice(onDue);
    // A timer for each message would cost more than the message, so only every 16th short pause is actually made. The
    // rate still holds, because the skipped pauses add up in `waitMs`.
    this.#skippedPauses = waitMs < joinedPauseMs ? (this.#skippedPauses + 1) % joinedPausesMax : 0;
    if (this.#skippedPauses > 0) return type !== 3 || this.#chargeTimeSlice(onDue);
    this.#waitForQuota(waitMs, onDue);
    return false;
  }

  /**
   * Lets packets pass until the time slice has `deliveriesMax` deliveries. Used for a connection that is about to end,
   * whose packets would otherwise be lost.
   */
  extendTimeSlice(deliveriesMax: number): void {
    const { context, tenant } = this.#deps;
    this.#extendedSliceDeliveriesMax = deliveriesMax;
    if (this.#pause?.resumeEarly === undefined || tenant === undefined) return;
    if (tenantTurnsOf(context.clock).countOf(tenant) >= deliveriesMax) return;
    this.#pause.cancel();
    this.#pause.resumeEarly();
  }

  /** Cancels the current wait, and refunds its message to the rate limit. */
  cancelWait(): void {
    if (this.#pause === undefined) return;
    const { holding } = this.#deps;
    this.#pause.cancel();
    this.#pause = undefined;
    holding.usage.spendMessage(holding.payer, -1);
  }

  #waitForQuota(waitMs: number, onDue: () => void): void {
    const { context, clientId } = this.#deps;
    context.reports.add('throttled', clientId, 'its login sends more than the quota messagesPerSecondMax');
    const untilMs = after(context.clock.now(), waitMs);
    const cancel = context.clock.setTimer(untilMs, () => {
      this.#pause = undefined;
      if (this.#chargeTimeSlice(onDue)) onDue();
    });
    this.#pause = { untilMs, cancel };
  }

  /** Counts a message against the tenant's time slice. Returns false if it must wait for `onDue`. */
  #chargeTimeSlice(onDue: () => void): boolean {
    const { context, tenant, clientId } = this.#deps;
    if (tenant === undefined) return true;
    const scheduler = tenantTurnsOf(context.clock);
    if (!scheduler.mustWait(tenant) || scheduler.countOf(tenant) < this.#extendedSliceDeliveriesMax) {
      // Count a message even if it has no receivers. Otherwise all waiting messages would pass in one time slice.
      scheduler.count(tenant, 1);
      return true;
    }
    const sinceMs = context.clock.now();
    const resume = (): void => {
      this.#pause = undefined;
      if (context.clock.now() - sinceMs >= reportedWaitMs) {
        context.reports.add('throttled', clientId, tenantThrottledReason);
      }
      scheduler.count(tenant, 1);
      onDue();
    };
    this.#pause = { untilMs: sinceMs, cancel: scheduler.wait(tenant, resume), resumeEarly: resume };
    return false;
  }
}
