import { Pending } from '../../../base/pending.js';
import { utf8Length } from '../../../base/text.js';
import { idHeader } from '../machine/marks.js';
import type { ClientMachine } from '../../../io/mqtt/machine/client/client-machine.js';
import { type ClientMessage, serverCodeToText } from '../../../io/mqtt/machine/client/client-packets.js';
import { headersToProperties } from '../../broker/api/event-message.js';
import type { Properties } from '../../../io/mqtt/machine/packets.js';
import { codes } from '../../../io/mqtt/machine/reason-codes.js';
import type { BridgeFailure, BridgeMessage } from '../api/bridge.js';
import { isRetained, isTopic, type MqttSettings } from './mqtt-settings.js';

/**
 * What earlier connections have found out. MQTT 3.1.1 refuses a message only by closing the connection. So after two such ends without progress,
 * messages go one by one until that message is found.
 */
export class LinkHistory {
  /** Confirmed messages of batches that did not finish. */
  readonly confirmed: WeakSet<BridgeMessage> = new WeakSet();
  /** The oldest unconfirmed message at the last ends, and their number. */
  suspect: BridgeMessage | undefined;
  ends = 0;
  /** Messages that must still go one by one. */
  singles = 0;
  /** How many messages the server has taken. */
  passes = 0;
  /** Messages at which the server has closed the connection although they went alone, with `passes` at that end, until that is reported. */
  readonly closers: WeakMap<BridgeMessage, number | 'reported'> = new WeakMap();
}

interface Batch {
  readonly messages: readonly BridgeMessage[];
  readonly confirmed: BridgeMessage[];
  readonly failures: BridgeFailure[];
  readonly done: Pending<readonly BridgeFailure[]>;
  sent: number;
}

/** A message with its place. */
export interface Ticket {
  readonly batch: Batch;
  readonly index: number;
  readonly message: BridgeMessage;
}

type Verdict = Pick<BridgeFailure, 'kind' | 'needsWitness'>;

const endsMax = 3;
const refused: Verdict = { kind: 'refused' };
const doubted: Verdict = { kind: 'refused', needsWitness: true };
const delayed: Verdict = { kind: 'retry', needsWitness: true };
const verdicts: ReadonlyMap<number, Verdict> = new Map([
  [codes.tooLarge, { kind: 'too-large' }],
  [codes.notAuthorized, doubted],
  [codes.topicInvalid, doubted],
  [codes.payloadInvalid, refused],
]);
const closingText =
  'the server closes the connection at this message: it may be too large, or its topic is not allowed';

/** The batches of one connection. */
export class MqttOutbox {
  readonly #settings: MqttSettings;
  readonly #history: LinkHistory;
  readonly #batches = new Set<Batch>();
  /** By the headers of a message. Messages share that object only if they have the same topic. */
  readonly #checked = new WeakMap<object, { readonly topic: string; readonly properties: Properties }>();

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

  /** Publishes as much as the server takes. */
  fill(nowMs: number, wallMs: number, machine: ClientMachine<Ticket>): void {
    const history = this.#history;
    for (const batch of this.#batches) {
      for (let message = batch.messages[batch.sent]; message !== undefined; message = batch.messages[batch.sent]) {
        const closedAt = history.closers.get(message);
        const goesAlone = history.singles > 0 || closedAt !== undefined;
        if (machine.capacity <= 0 || (goesAlone && machine.oldest !== undefined)) return;
        const ticket = { batch, index: batch.sent, message };
        batch.sent += 1;
        const packet = this.#toPacket(message, wallMs);
        if (history.confirmed.has(message)) this.#confirm(ticket);
        else if (typeof packet === 'string') this.#refuse(ticket, refused, packet);
        else if (closedAt === history.passes) this.#refuse(ticket, doubted, closingText);
        else {
          if (history.singles > 0) history.singles -= 1;
          machine.publish(nowMs, packet, ticket);
        }
      }
    }
  }

  answer(ticket: Ticket, code: number): void {
    if (code >= 0x80) this.#refuse(ticket, verdicts.get(code) ?? delayed, serverCodeToText(code));
    else {
      this.#history.passes += 1;
      this.#confirm(ticket);
    }
  }

  /** `suspect` is the oldest unconfirmed message, if the server has closed the connection. */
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
    history.ends = suspect === history.suspect ? history.ends + 1 : 1;
    history.suspect = suspect;
    if (history.ends >= endsMax || history.closers.has(suspect)) history.closers.set(suspect, history.passes);
    else if (history.ends >= 2) history.singles = unconfirmed + 1;
  }

  /** Returns the reason if the message cannot be sent. */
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
      mark: [idHeader, id],
    };
  }

  #findProperties({ topic, headers }: BridgeMessage): Properties | undefined {
    const known = this.#checked.get(headers);
    if (known?.topic === topic) return known.properties;
    if (!isTopic(topic) || Object.values(headers).some((text) => utf8Length(text) > 0xffff)) return undefined;
    const found = headersToProperties(headers) ?? {};
    // The ordered list of the publisher does not have what bridges have added.
    const listed = (found.userProperties ?? []).filter(([name]) => !name.startsWith('scalebus-'));
    const added = Object.entries(headers).filter(
      ([name]) => !name.startsWith('mqtt-') && listed.every(([other]) => other !== name),
    );
    const properties = { ...found, userProperties: [...listed, ...added] };
    this.#checked.set(headers, { topic, properties });
    return properties;
  }

  #confirm({ batch, message }: Ticket): void {
    batch.confirmed.push(message);
    this.#finishIfComplete(batch);
  }

  #refuse({ batch, index }: Ticket, verdict: Verdict, reason: string): void {
    batch.failures.push({ index, ...verdict, reason });
    this.#finishIfComplete(batch);
  }

  #finishIfComplete(batch: Batch): void {
    if (batch.confirmed.length + batch.failures.length < batch.messages.length) return;
    this.#batches.delete(batch);
    for (const { index, reason } of batch.failures) {
      const message = batch.messages[index];
      // Its next attempt reaches the server again, which may be well by then.
      if (message !== undefined && reason === closingText) this.#history.closers.set(message, 'reported');
    }
    batch.done.resolve(batch.failures);
  }
}
