import { Pending } from '../../../base/pending.ts';
import { utf8Length } from '../../../base/text.ts';
import { idHeader } from '../machine/marks.ts';
import type { ClientMachine } from '../../../io/mqtt/machine/client/client-machine.ts';
import { type ClientMessage, describeServerCode } from '../../../io/mqtt/machine/client/client-packets.ts';
import { headersToProperties } from '../../broker/api/event-message.ts';
import type { Properties } from '../../../io/mqtt/machine/packets.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import type { BridgeFailure, BridgeMessage } from '../api/bridge.ts';
import { isRetained, isTopic, type MqttSettings } from './mqtt-settings.ts';

/**
 * State that outlives a connection, used to find a message that the server refuses. An MQTT 3.1.1 server can refuse a
 * message only by closing the connection, and many messages may be in flight then.
 *
 * If the connection closes twice with the same message as the oldest unacknowledged one, the messages in flight are
 * sent again one at a time. A message at which it closes `closesMax` times in a row is taken to be the cause.
 */
export class LinkHistory {
  /** Acknowledged messages of batches that did not finish. They are not sent again. */
  readonly confirmed: WeakSet<BridgeMessage> = new WeakSet();
  /**
   * The oldest unacknowledged message when the server last closed the connection. `closeCount` is the number of
   * consecutive closes with this same message.
   */
  suspect: BridgeMessage | undefined;
  closeCount = 0;
  /** Number of messages that must still be sent one at a time. */
  sendAloneCount = 0;
  /** Number of messages that the server has accepted. */
  acceptedCount = 0;
  /**
   * Messages that made the server close the connection even when sent alone. They are always sent alone from then on.
   * The value decides what happens at the next attempt:
   * - A number is the value of `acceptedCount` at that close. If the server has accepted nothing since, the message is
   *   reported as refused without being sent, which keeps the new connection open for other messages.
   * - `reported` means that the bridge has been told of that failure. If it tries again, the message is really sent.
   */
  readonly messagesThatClose: WeakMap<BridgeMessage, number | 'reported'> = new WeakMap();
}

interface Batch {
  readonly messages: readonly BridgeMessage[];
  readonly confirmed: BridgeMessage[];
  readonly failures: BridgeFailure[];
  readonly done: Pending<readonly BridgeFailure[]>;
  /** Index of the first of `messages` that has not been published, confirmed or refused yet. */
  sent: number;
}

/** A message with its batch and its index in that batch. */
export interface BatchEntry {
  readonly batch: Batch;
  readonly index: number;
  readonly message: BridgeMessage;
}

type FailureKind = Pick<BridgeFailure, 'kind' | 'needsWitness'>;

const closesMax = 3;
const refused: FailureKind = { kind: 'refused' };
const refusedWithWitness: FailureKind = { kind: 'refused', needsWitness: true };
const retryWithWitness: FailureKind = { kind: 'retry', needsWitness: true };
const failureKindsByCode: ReadonlyMap<number, FailureKind> = new Map([
  [codes.tooLarge, { kind: 'too-large' }],
  [codes.notAuthorized, refusedWithWitness],
  [codes.topicInvalid, refusedWithWitness],
  [codes.payloadInvalid, refused],
]);
const closingReason =
  'the server closes the connection at this message: it may be too large, or its topic is not allowed';

/**
 * Publishes the outgoing batches on one connection of an MQTT bridge, and collects the server's acknowledgements. A
 * batch resolves with its failures once every message is confirmed or refused. With `needsWitness` in a failure, the
 * bridge gives up on the message only if others succeed, because the server might refuse all of them.
 */
export class MqttOutbox {
  readonly #settings: MqttSettings;
  readonly #history: LinkHistory;
  readonly #batches = new Set<Batch>();
  /**
   * Cache of validated properties, keyed by a message's headers object. Only messages with the same topic share that
   * object.
   */
  readonly #propertiesCache = new WeakMap<object, { readonly topic: string; readonly properties: Properties }>();

  constructor(settings: MqttSettings, history: LinkHistory) {
    this.#settings = settings;
    this.#history = history;
  }

  add(messages: readonly BridgeMessage[]): Promise<readonly BridgeFailure[]> {
    const batch: Batch = { messages, confirmed: [], failures: [], done: new Pending(), sent: 0 };
    this.#batches.add(batch);
    this.#finishIfComplete(batch);
    return batch.done.promise;
  }

  /** Publishes as many messages as the in-flight limit allows. */
  publishPending(nowMs: number, wallMs: number, machine: ClientMachine<BatchEntry>): void {
    const history = this.#history;
    for (const batch of this.#batches) {
      for (let message = batch.messages[batch.sent]; message !== undefined; message = batch.messages[batch.sent]) {
        const acceptedCountAtClose = history.messagesThatClose.get(message);
        const mustSendAlone = history.sendAloneCount > 0 || acceptedCountAtClose !== undefined;
        // A message is only alone if no other one is unacknowledged.
        if (machine.capacity <= 0 || (mustSendAlone && machine.oldest !== undefined)) return;
        const entry = { batch, index: batch.sent, message };
        batch.sent += 1;
        const packet = this.#toPacket(message, wallMs);
        if (history.confirmed.has(message)) this.#confirm(entry);
        else if (typeof packet === 'string') this.#refuse(entry, refused, packet);
        else if (acceptedCountAtClose === history.acceptedCount) this.#refuse(entry, refusedWithWitness, closingReason);
        else {
          if (history.sendAloneCount > 0) history.sendAloneCount -= 1;
          machine.publish(nowMs, packet, entry);
        }
      }
    }
  }

  onAcknowledgement(entry: BatchEntry, code: number): void {
    // MQTT reason codes from 0x80 on are errors.
    if (code >= 0x80) this.#refuse(entry, failureKindsByCode.get(code) ?? retryWithWitness, describeServerCode(code));
    else {
      this.#history.acceptedCount += 1;
      this.#confirm(entry);
    }
  }

  /**
   * Rejects all open batches. `suspect` is the oldest unacknowledged message, if it was the server that closed the
   * connection.
   */
  end(error: Error, suspect: BridgeMessage | undefined): void {
    const history = this.#history;
    let unconfirmed = 0;
    for (const { confirmed, done, sent } of this.#batches) {
      for (const message of confirmed) history.confirmed.add(message);
      unconfirmed += sent - confirmed.length;
      done.reject(error);
    }
    this.#batches.clear();
    if (suspect === undefined) return;
    history.closeCount = suspect === history.suspect ? history.closeCount + 1 : 1;
    history.suspect = suspect;
    if (history.closeCount >= closesMax || history.messagesThatClose.has(suspect)) {
      history.messagesThatClose.set(suspect, history.acceptedCount);
    } else if (history.closeCount >= 2) history.sendAloneCount = unconfirmed + 1;
  }

  /** Builds the PUBLISH, or returns the reason why the message cannot be sent. */
  #toPacket(message: BridgeMessage, wallMs: number): ClientMessage | string {
    const { topic, payload, headers, id, route, timeMs } = message;
    let properties = this.#findProperties(message);
    if (properties === undefined) return 'MQTT does not allow this topic, or a header is longer than 65535 bytes';
    const expiry = headers['mqtt-expiry-ms'];
    if (expiry !== undefined) {
      const leftMs = Number(expiry) - (wallMs - timeMs);
      if (leftMs <= 0) return 'the message has expired in the queue';
      if (leftMs > 0) properties = { ...properties, messageExpiry: Math.min(0xffff_ffff, Math.ceil(leftMs / 1000)) };
    }
    const flags = this.#settings.forwards[route];
    return {
      topic,
      payload,
      qos: flags?.qos ?? 1,
      retain: isRetained(this.#settings, message),
      properties,
      // One more user property, which is kept out of the cached `properties` because it differs for each message.
      extraUserProperty: [idHeader, id],
    };
  }

  #findProperties({ topic, headers }: BridgeMessage): Properties | undefined {
    const cached = this.#propertiesCache.get(headers);
    if (cached?.topic === topic) return cached.properties;
    if (!isTopic(topic) || Object.values(headers).some((text) => utf8Length(text) > 0xffff)) return undefined;
    const found = headersToProperties(headers) ?? {};
    // If the message comes from an MQTT client, `found` has that client's user properties in their original order.
    // Headers that were added later, such as those of bridges, are not among them, and are appended. The client's own
    // `scalebus-` properties are replaced by the current headers.
    const publisherProperties = (found.userProperties ?? []).filter(([name]) => !name.startsWith('scalebus-'));
    const added = Object.entries(headers).filter(
      ([name]) => !name.startsWith('mqtt-') && publisherProperties.every(([other]) => other !== name),
    );
    const properties = { ...found, userProperties: [...publisherProperties, ...added] };
    this.#propertiesCache.set(headers, { topic, properties });
    return properties;
  }

  #confirm({ batch, message }: BatchEntry): void {
    batch.confirmed.push(message);
    this.#finishIfComplete(batch);
  }

  #refuse({ batch, index }: BatchEntry, verdict: FailureKind, reason: string): void {
    batch.failures.push({ index, ...verdict, reason });
    this.#finishIfComplete(batch);
  }

  #finishIfComplete(batch: Batch): void {
    if (batch.confirmed.length + batch.failures.length < batch.messages.length) return;
    this.#batches.delete(batch);
    for (const { index, reason } of batch.failures) {
      const message = batch.messages[index];
      // Let the next attempt reach the server again, which may have recovered by then.
      if (message !== undefined && reason === closingReason) this.#history.messagesThatClose.set(message, 'reported');
    }
    batch.done.resolve(batch.failures);
  }
}
