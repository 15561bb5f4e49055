import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../../base/clock.js';
import { ClusterError } from '../../../base/errors.js';
import type { TransportMessage } from '../../devices/api/device.js';
import { whenOverdue } from '../../../base/time/when-overdue.js';

/** What the QoS 1 sender needs. */
export interface OutgoingDeps {
  readonly clock: Clock;
  /** Messages in flight: the smaller of our own limit and the client's Receive Maximum. */
  readonly inFlightMax: number;
  /** Messages that can wait until others are acknowledged. */
  readonly queueMax: number;
  readonly ackTimeoutMs: number;
  /** Writes one message to the connection. */
  readonly write: (message: TransportMessage, packetId: number) => void;
  /** The client has not acknowledged a message within `ackTimeoutMs`. The owner closes the connection. */
  readonly onOverdue: () => void;
}

/**
 * Sends QoS 1 messages to a device (MQTT 5, 4.3.2 and 4.9): it assigns packet identifiers, limits the messages in flight and queues
 * the next ones. The session ends with its connection, so no message is sent twice, and nobody knows whether the last ones arrived.
 */
export class MqttOutgoing {
  readonly #deps: OutgoingDeps;
  readonly #queue: Waiting[] = [];
  /** In the order of sending, so the first is the oldest. */
  readonly #inFlight = new Map<number, InFlight>();
  #lastId = 0;
  #cancelTimer: CancelTimer | undefined;

  constructor(deps: OutgoingDeps) {
    this.#deps = deps;
  }

  /** Resolves when the client has acknowledged the message. Rejects with `overloaded` if the queue is full. */
  send(message: TransportMessage): Promise<void> {
    return new Promise((resolve, reject) => {
      const waiting: Waiting = { message, resolve, reject };
      if (this.#inFlight.size < this.#deps.inFlightMax) this.#transmit(waiting);
      else if (this.#queue.length < this.#deps.queueMax) this.#queue.push(waiting);
      else {
        reject(new ClusterError('overloaded', `${this.#deps.queueMax} messages already wait for the device`));
      }
    });
  }

  /** Removes a message that was not sent yet. Says whether there was one. */
  withdraw(message: TransportMessage): boolean {
    const index = this.#queue.findIndex((waiting) => waiting.message === message);
    if (index < 0) return false;
    this.#queue
      .splice(index, 1)[0]
      ?.reject(new ClusterError('unavailable', 'the message was not sent, because the device had too many in flight'));
    return true;
  }

  /** Handles a PUBACK. `refusal` is its reason code if the client refused the message. Returns false for an unknown packet id. */
  acknowledge(packetId: number, refusal: number | undefined): boolean {
    const done = this.#inFlight.get(packetId);
    if (done === undefined) return false;
    this.#inFlight.delete(packetId);
    if (refusal === undefined) done.resolve();
    else done.reject(new ClusterError('rejected', `the device refused the message with reason code ${refusal}`));
    const next = this.#queue.shift();
    if (next !== undefined) this.#transmit(next);
    return true;
  }

  /** The connection has ended. Messages in flight may have arrived; queued messages have not. */
  end(): void {
    this.#cancelTimer?.();
    for (const sent of this.#inFlight.values()) {
      sent.reject(new ClusterError('link-lost', 'the device disconnected before it acknowledged the message'));
    }
    this.#inFlight.clear();
    for (let waiting = this.#queue.shift(); waiting !== undefined; waiting = this.#queue.shift()) {
      waiting.reject(new ClusterError('unavailable', 'the device disconnected before the message was sent'));
    }
  }

  #transmit(waiting: Waiting): void {
    const packetId = this.#nextId();
    const { resolve, reject } = waiting;
    this.#inFlight.set(packetId, { sentAt: this.#deps.clock.now(), resolve, reject });
    this.#deps.write(waiting.message, packetId);
    if (this.#cancelTimer === undefined) this.#arm();
  }

  #nextId(): number {
    // There are always free numbers, because fewer messages than that can be in flight.
    do this.#lastId = this.#lastId >= 65_535 ? 1 : this.#lastId + 1;
    while (this.#inFlight.has(this.#lastId));
    return this.#lastId;
  }

  /** One timer for the oldest message. It is started again if other messages are in flight when it fires. */
  #arm(): void {
    const [oldest] = this.#inFlight.values();
    if (oldest === undefined) return;
    const { clock, ackTimeoutMs } = this.#deps;
    this.#cancelTimer = whenOverdue(clock, after(oldest.sentAt, ackTimeoutMs), () => {
      this.#cancelTimer = undefined;
      this.#judge();
    });
  }

  #judge(): void {
    const [oldest] = this.#inFlight.values();
    const { clock, ackTimeoutMs } = this.#deps;
    if (oldest !== undefined && clock.now() - oldest.sentAt >= ackTimeoutMs) this.#deps.onOverdue();
    else this.#arm();
  }
}

interface InFlight {
  readonly sentAt: MonotonicMs;
  readonly resolve: () => void;
  readonly reject: (error: ClusterError) => void;
}

interface Waiting {
  readonly message: TransportMessage;
  readonly resolve: () => void;
  readonly reject: (error: ClusterError) => void;
}
