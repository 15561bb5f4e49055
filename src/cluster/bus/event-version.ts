/**
 * Compares the version of a typed event with that of its receiver, whose schema would silently drop the fields that a
 * later version has added. `defineEvent` sends the version in a header, and passes its own to `subscribe`, `observe` and
 * the readers of streams in an internal option.
 */
import type { Clock, MonotonicMs } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import type { Logger } from '../../base/logger.ts';
import { busRootOf, findBusTenant } from '../../base/tenant-names.ts';
import { topicToSegments } from '../../base/topic.ts';
import { satisfiesVersion } from '../rpc/machine/versions.ts';
import type { BusEvent } from './api.ts';
import {
  type EventConversion,
  findConversion,
  type ReceiverVersion,
  receiverKey,
  versionHeader,
} from './event-conversion.ts';

/** A receiver has got an event of a version that its own does not satisfy. */
export interface VersionMismatch {
  /** The topic of the definition, with `*` for each placeholder. */
  readonly event: string;
  readonly published: string;
  /** The version of the receiver's definition, or `none`. */
  readonly subscribed: string;
}

/** Returns the version of a receiver's definition, if the options come from `defineEvent`. */
export function findReceiverVersion(options: object): ReceiverVersion | undefined {
  return Reflect.get(options, receiverKey);
}

/** Returns the version with which an event was published, unless the header was copied from an event of another pattern. */
export function findEventVersion(topic: string, headers: BusEvent['headers'] | undefined): string | undefined {
  const header = headers?.[versionHeader];
  if (header === undefined) return undefined;
  const end = header.indexOf(' ');
  const pattern = header
    .slice(end + 1)
    .split('/')
    .filter((part) => part !== '');
  const segments = topicToSegments(topic.slice(busRootOf(findBusTenant(topic)).length));
  const isOwn =
    pattern.length === segments.length && pattern.every((part, at) => part === '*' || part === segments[at]);
  return isOwn ? header.slice(0, end) : undefined;
}

/** Whether a receiver of version `subscribed` knows all fields of version `published`. One without a version may not. */
export function canRead(subscribed: string | undefined, published: string): boolean {
  return subscribed !== undefined && satisfiesVersion(subscribed, published);
}

interface RecentMismatch {
  readonly mismatch: VersionMismatch;
  seenAt: MonotonicMs;
  /** Whether the receiver that had the mismatch last is gone. */
  hasEnded: (() => boolean) | undefined;
}

/** The recent version mismatches of a node, for its log and its health check. */
export class VersionMismatches {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #recent = new BoundedMap<string, RecentMismatch>(mismatchesMax);

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  list(): readonly VersionMismatch[] {
    return [...this.#recent].flatMap(([, { mismatch, seenAt, hasEnded }]) =>
      this.#isRecent(seenAt) && hasEnded?.() !== true ? mismatch : [],
    );
  }

  /**
   * Records an event that the receiver may not fully understand. `hasEnded` says whether the receiver has stopped,
   * which ends its mismatch.
   */
  check({ pattern, version }: ReceiverVersion, { headers }: BusEvent, hasEnded?: () => boolean): void {
    const published = headers[versionHeader]?.split(' ', 1)[0];
    if (published === undefined || canRead(version, published)) return;
    // Rules and handlers may copy the headers of an event to another one, to which the version does not apply.
    if (headers[versionHeader] !== `${published} ${pattern}`) return;
    this.#record({ event: pattern, published, subscribed: version ?? 'none' }, hasEnded);
  }

  /** Returns the conversion in the options of a stream's reader, extended by `check`. */
  findCheckedConversion(options: object): EventConversion | undefined {
    const [convert, receiver] = [findConversion(options), findReceiverVersion(options)];
    if (convert === undefined || receiver === undefined) return convert;
    // The end of a reader is not reported, so its mismatch ends when a reader of a suitable version is created.
    for (const [, recent] of this.#recent) {
      const { event, published } = recent.mismatch;
      if (event === receiver.pattern && canRead(receiver.version, published)) recent.hasEnded ??= () => true;
    }
    return (event) => {
      this.check(receiver, event);
      return convert(event);
    };
  }

  #record(mismatch: VersionMismatch, hasEnded: RecentMismatch['hasEnded']): void {
    const key = `${mismatch.published} ${mismatch.subscribed} ${mismatch.event}`;
    const known = this.#recent.get(key);
    if (known !== undefined && this.#isRecent(known.seenAt)) {
      known.seenAt = this.#clock.now();
      known.hasEnded = hasEnded;
      return;
    }
    this.#recent.set(key, { mismatch, seenAt: this.#clock.now(), hasEnded });
    const text = 'events have a version whose fields their receiver may not know: deploy receivers before publishers';
    this.#logger.warn(text, { ...mismatch });
  }

  #isRecent(seenAt: MonotonicMs): boolean {
    return this.#clock.now() - seenAt < recentMs;
  }
}

/** A mismatch ends after this time without another such event. */
const recentMs = 600_000;

/** The versions come from publishers, so their number must be bounded. A deploy has only a few. */
const mismatchesMax = 100;
