import type { CancelToken } from '../base/cancel.ts';
import type { Clock } from '../base/clock.ts';
import { perClock } from '../base/time/per-clock.ts';
import { errorText } from '../base/errors.ts';
import { toJson } from '../base/plain-json.ts';
import { every } from '../base/time/every.ts';
import { jsonToMessage, toMessage } from '../host/operations/live.ts';
import type { BusApi, BusEvent, SubscribeOptions } from '../cluster/bus/api.ts';
import { onlyWatches } from '../cluster/bus/subscribe-options.ts';
import type { Caller } from '../node/logins/caller.ts';
import type { ClusterSample } from './cluster-sample.ts';
import { ValueJsonCache, type JsonAffixes } from './value-json-cache.ts';

/** What a viewer has requested to see. */
export interface FeedRequest {
  /** Patterns of topics. */
  readonly topics: readonly string[];
  /** If true, the state of all nodes is also sent periodically. */
  readonly sample: boolean;
  /** Maximum events per second. Further ones are only counted. */
  readonly eventsPerSecond: number;
  /** Only events whose JSON contains this string are sent. */
  readonly search: string;
  readonly caller: Caller;
}

export interface FeedParts {
  readonly bus: BusApi;
  readonly clock: Clock;
  readonly sample: ClusterSample;
}

/** Maximum bytes of events per second for each viewer. */
const bytesPerSecond = 1_000_000;

/** Cache with which the feeds of a node share the JSON of an event's value. */
const findJsonCache = perClock(() => new ValueJsonCache());

/** The JSON of an event before and after its value. */
function toEventAffixes(atMs: number, { topic, headers, source }: BusEvent): JsonAffixes {
  return [`{"atMs":${atMs},"topic":${toJson(topic)},"value":`, `,${toJson({ headers, source }).slice(1)}`];
}

/**
 * Writes to the viewer's response. Returns false, and writes nothing, if too much is already buffered for a slow
 * viewer.
 */
type Send = (text: string) => boolean;

/**
 * Serves one request to `GET /api/live`, with which a *viewer*, such as the console's web page, watches the cluster. It
 * sends server-sent events: `event` for an event of the bus, `sample` for a periodic snapshot of all nodes, and
 * `left-out` with the number of events that were dropped because they came too fast.
 */
export class LiveFeed {
  readonly #parts: FeedParts;
  readonly #request: FeedRequest;
  readonly #send: Send;
  readonly #cleanups: (() => void)[] = [];
  /** Events sent in the current second. */
  #eventCount = 0;
  /** Size of the events encoded in the current second. */
  #bytes = 0;
  /** Dropped events that have not been reported yet. */
  #dropped = 0;

  constructor(parts: FeedParts, request: FeedRequest, send: Send) {
    this.#parts = parts;
    this.#request = request;
    this.#send = send;
  }

  /** Resolves when the viewer has gone. */
  run(gone: CancelToken): Promise<void> {
    const { topics, sample } = this.#request;
    if (topics.length > 0) {
      const subscription = this.#parts.bus.subscribe(topics, (event) => this.#onEvent(event), tapOptions);
      this.#cleanups.push(() => subscription.stop());
    }
    this.#repeat(1000, () => this.#resetRateWindow());
    if (sample) this.#startSamples(gone);
    return new Promise((resolve) => {
      gone.listen(() => {
        for (const stop of this.#cleanups) stop();
        resolve();
      });
    });
  }

  #onEvent(event: BusEvent): void {
    if (!this.#request.caller.principal.allows('receive', event)) return;
    if (this.#eventCount >= this.#request.eventsPerSecond || this.#bytes >= bytesPerSecond) {
      this.#dropped += 1;
      return;
    }
    const { clock } = this.#parts;
    const { topic, value, headers, source } = event;
    const atMs = clock.wallMs();
    const jsonCache = findJsonCache(clock);
    const cachedValueJson = jsonCache.find(event, this);
    const json =
      cachedValueJson === undefined
        ? toJson({ atMs, topic, value, headers, source })
        : toEventAffixes(atMs, event).join(cachedValueJson);
    if (cachedValueJson === undefined) jsonCache.store(event, this, json, () => toEventAffixes(atMs, event));
    const text = jsonToMessage('event', json);
    // An event that does not match was just as costly to encode, so it counts too.
    this.#bytes += text.length;
    if (!text.includes(this.#request.search)) return;
    this.#eventCount += 1;
    if (!this.#send(text)) this.#dropped += 1;
  }

  #resetRateWindow(): void {
    if (this.#dropped > 0 && this.#send(toMessage('left-out', { count: this.#dropped }))) this.#dropped = 0;
    this.#eventCount = 0;
    this.#bytes = 0;
  }

  #startSamples(gone: CancelToken): void {
    this.#repeat(this.#parts.sample.periodMs, () => void this.#sendSample(gone));
    void this.#sendSample(gone);
  }

  async #sendSample(gone: CancelToken): Promise<void> {
    const text = await this.#parts.sample.read().then(
      (data) => toMessage('sample', data),
      (error: unknown) => toMessage('failed', { message: errorText(error) }),
    );
    if (!gone.cancelled && this.#request.caller.allows('view', 'cluster')) this.#send(text);
  }

  #repeat(periodMs: number, run: () => void): void {
    this.#cleanups.push(every(this.#parts.clock, periodMs, run));
  }
}

const tapOptions: SubscribeOptions & { readonly [onlyWatches]: true } = { [onlyWatches]: true };
