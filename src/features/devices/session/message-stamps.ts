import type { Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { isData } from '../../../base/data.ts';
import { hashText } from '../../../base/hash.ts';
import type { Random } from '../../../base/random.ts';
import { copyText } from '../../../base/text.ts';
import type { DeviceMessage, MessageAttempts, MessageStamp } from '../api/device.ts';
import { orderKeyOf, type ReportingDevice } from './online-devices.ts';
import type { Envelope } from './session-client.ts';

type Stamped = DeviceMessage & { readonly kind: 'report' | 'event' };

/** The time of a report or event, and its position among those of its device. */
export type Arrival = Omit<MessageStamp, 'id'>;

export interface StampDeps {
  readonly clock: Clock;
  readonly random: Random;
  /** Gives a new report or event its time and its position. */
  readonly arrive: (decoded: Stamped, deviceState: ReportingDevice | undefined) => Arrival;
}

/** The messages with an id that a gateway remembers, at about 300 bytes each. */
const rememberedMax = 30_000;

/**
 * Gives a repeated report or event the stamp of the first one. Streams, rules and bridges drop a repeat by its id, the
 * history replaces a value with the same time, and the position keeps a repeat from replacing a later latest value.
 *
 * A device repeats a message with the same `id`. A session or a listener repeats one with the same `attempts`.
 */
export class MessageStamps {
  readonly #deps: StampDeps;
  readonly #remembered = new BoundedMap<string, Arrival>(rememberedMax);
  #idPrefix: string | undefined;
  #idCount = 0;

  constructor(deps: StampDeps) {
    this.#deps = deps;
  }

  /** MUST be called only once for each report or event in an attempt. */
  stamp(
    decoded: Stamped,
    deviceState: ReportingDevice | undefined,
    message: Envelope,
    attempts: MessageAttempts | undefined,
  ): MessageStamp {
    const { id } = message;
    const needsContent = id !== undefined || attempts?.hasOneItem === false;
    const content = needsContent ? findContentKey(message, decoded) : attempts && '';
    if (content === undefined) return this.#deps.arrive(decoded, deviceState);
    const stamp =
      attempts?.stamps?.get(content) ??
      (id === undefined
        ? this.#createStamp(decoded, deviceState)
        : this.#recall(`${id} ${content}`, decoded, deviceState));
    if (attempts !== undefined) (attempts.stamps ??= new Map()).set(content, stamp);
    return stamp;
  }

  #createStamp(decoded: Stamped, deviceState: ReportingDevice | undefined): MessageStamp {
    const { timeMs, order } = this.#deps.arrive(decoded, deviceState);
    this.#idPrefix ??= `${this.#deps.clock.wallMs()} ${this.#deps.random.below(2 ** 32)} `;
    return { id: this.#idPrefix + (this.#idCount += 1).toString(36), timeMs, order };
  }

  #recall(id: string, decoded: Stamped, deviceState: ReportingDevice | undefined): MessageStamp {
    // The id contains the whole message, so only its beginning and a hash stay in memory.
    const key = `${orderKeyOf(decoded.device)} ${copyText(id.slice(0, 48))} ${hashText(id)}`;
    const first = this.#remembered.get(key) ?? this.#deps.arrive(decoded, deviceState);
    this.#remembered.set(key, first);
    return { id, timeMs: first.timeMs, order: first.order };
  }
}

/** For each message, how often each serialized report has occurred in it. This gives identical reports distinct keys. */
const counts = new WeakMap<Envelope, Map<string, number>>();

/**
 * Identifies a report among those of its message. The key is derived from the content of the report and not from its
 * position, because the first attempt may have skipped other reports.
 */
function findContentKey(message: Envelope, decoded: Stamped): string | undefined {
  if (!isData(decoded, 0)) return undefined;
  const text = JSON.stringify(decoded, (_key, value: unknown) => (typeof value === 'bigint' ? `${value}` : value));
  const seen = counts.get(message) ?? new Map<string, number>();
  const count = (seen.get(text) ?? 0) + 1;
  counts.set(message, seen.set(text, count));
  return `${count} ${text}`;
}
