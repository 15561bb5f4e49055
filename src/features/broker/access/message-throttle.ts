import type { Holding } from '../../../cluster/access/usage.js';
import { tenantTurnsOf } from '../../../cluster/bus/tenant-turns.js';
import { after, type CancelTimer } from '../../../base/clock.js';
import { pingresp } from '../../../io/mqtt/machine/write-packet.js';
import type { BrokerContext } from '../broker-context.js';

/** What the throttle of a client needs. */
export interface ThrottleDeps {
  readonly context: Pick<BrokerContext, 'clock' | 'reports' | 'traffic'>;
  readonly holding: Holding;
  readonly clientId: string;
  readonly tenant: string | undefined;
}

/** A shorter wait for the turn of a tenant is part of every burst. */
const reportedWaitMs = 200;
const behindText = 'its tenant sends more than its rules, streams and bridges take; its rules may lack steps';
const joinedPausesMax = 16;
/** A pause of this length is never put off. */
const joinedPauseMs = 100;
/** Half of the shortest keep-alive period. */
const freePingMs = 500;
/** Nothing slows down clients that publish and close at once, so their messages need a limit. */
const closedWaitMsMax = 30_000;

/** Says when `messagesPerSecondMax` and the turn of its tenant let the next packet of a client pass. A packet waits before it is carried out, because a new connection would escape a pause after it. */
export class MessageThrottle {
  readonly #deps: ThrottleDeps;
  /** Only a wait for the turn has `pass`. */
  #pause: { readonly untilMs: number; readonly cancel: CancelTimer; readonly pass?: () => void } | undefined;
  /** Up to so many deliveries in a turn, packets pass although their tenant has used up its turn. */
  #skippedDeliveriesMax = 0;
  #pausesOwed = 0;
  #pingAtMs = -Infinity;

  constructor(deps: ThrottleDeps) {
    this.#deps = deps;
  }

  /** `undefined` for a login that has neither that quota nor a tenant. */
  static find(deps: ThrottleDeps): MessageThrottle | undefined {
    const { quotas, part } = deps.holding.payer;
    const perSecond = quotas.messagesPerSecondMax ?? part?.quotas.messagesPerSecondMax;
    return perSecond === undefined && deps.tenant === undefined ? undefined : new MessageThrottle(deps);
  }

  /** The packet would wait too long for a connection that has closed. */
  get isFarBehind(): boolean {
    return this.#pause !== undefined && this.#pause.untilMs - this.#deps.context.clock.now() > closedWaitMsMax;
  }

  /** The heap has capacity for more packets that wait. */
  get hasCapacity(): boolean {
    const { usage, payer } = this.#deps.holding;
    return usage.hasCapacityToKeep(payer.owner);
  }

  /** The answer to a ping that keeps the connection alive. It must not wait, or the client gives up. */
  answerPing(packet: Uint8Array): Uint8Array | undefined {
    const { clock, traffic } = this.#deps.context;
    if (packet[0] !== 0xc0 || packet.length !== 2 || clock.now() - this.#pingAtMs < freePingMs) return undefined;
    this.#pingAtMs = clock.now();
    traffic.bytesIn += packet.length;
    traffic.bytesOut += pingresp.length;
    return pingresp;
  }

  /** Counts a packet. Returns false if it must wait for `onDue`. */
  admit(packet: Uint8Array, onDue: () => void): boolean {
    const { holding, tenant } = this.#deps;
    const type = (packet[0] ?? 0) >> 4;
    // A tenant could also hold up the others by subscriptions and pings. Acknowledgements (4 to 7) and DISCONNECT are free.
    const isCounted = type === 3 || (tenant !== undefined && type > 7 && type !== 14);
    const waitMs = isCounted ? holding.usage.spendMessage(holding.payer) : 0;
    if (waitMs === 0) return type !== 3 || this.#takeTurn(onDue);
    // A timer and a turn for each message would cost more than the message, so short pauses are joined.
    this.#pausesOwed = waitMs < joinedPauseMs ? (this.#pausesOwed + 1) % joinedPausesMax : 0;
    if (this.#pausesOwed > 0) return type !== 3 || this.#takeTurn(onDue);
    this.#wait(waitMs, onDue);
    return false;
  }

  /** Lets packets pass until this turn has `deliveriesMax`. For a connection that is about to end, whose packets would be lost. */
  skipTurns(deliveriesMax: number): void {
    const { context, tenant } = this.#deps;
    this.#skippedDeliveriesMax = deliveriesMax;
    if (this.#pause?.pass === undefined || tenant === undefined) return;
    if (tenantTurnsOf(context.clock).countOf(tenant) >= deliveriesMax) return;
    this.#pause.cancel();
    this.#pause.pass();
  }

  /** Ends the wait, and gives its part of the rate back. */
  cancelWait(): void {
    if (this.#pause === undefined) return;
    const { holding } = this.#deps;
    this.#pause.cancel();
    this.#pause = undefined;
    holding.usage.spendMessage(holding.payer, -1);
  }

  #wait(waitMs: number, onDue: () => void): void {
    const { context, clientId } = this.#deps;
    context.reports.add('throttled', clientId, 'its login sends more than the quota messagesPerSecondMax');
    const untilMs = after(context.clock.now(), waitMs);
    const cancel = context.clock.setTimer(untilMs, () => {
      this.#pause = undefined;
      if (this.#takeTurn(onDue)) onDue();
    });
    this.#pause = { untilMs, cancel };
  }

  /** Returns false if the packet must wait for `onDue`. */
  #takeTurn(onDue: () => void): boolean {
    const { context, tenant, clientId } = this.#deps;
    if (tenant === undefined) return true;
    const turns = tenantTurnsOf(context.clock);
    if (!turns.isUsedUp(tenant) || turns.countOf(tenant) < this.#skippedDeliveriesMax) {
      // A message without receivers counts too, or all that have waited would pass in one turn.
      turns.count(tenant, 1);
      return true;
    }
    const sinceMs = context.clock.now();
    const pass = (): void => {
      this.#pause = undefined;
      if (context.clock.now() - sinceMs >= reportedWaitMs) context.reports.add('throttled', clientId, behindText);
      turns.count(tenant, 1);
      onDue();
    };
    this.#pause = { untilMs: sinceMs, cancel: turns.wait(tenant, pass), pass };
    return false;
  }
}
