import type { Followers } from '../cluster/bus/followers.ts';
import type { Clock } from '../base/clock.ts';
import { WindowLimit } from '../base/time/rate-limit.ts';
import type { BusApi } from '../cluster/bus/api.ts';
import type { Metrics } from '../io/metrics/api.ts';
import { traceTopicHeader } from '../io/metrics/tracing.ts';
import { telemetryMetrics } from './telemetry-metrics.ts';

export interface FeedDeps {
  readonly bus: Pick<BusApi, 'publish'> & { readonly followers: Followers };
  readonly clock: Clock;
  readonly metrics: Metrics;
}

/**
 * Publishes a node's trace spans or log lines as events on the bus, so that they can be watched live. An entry is
 * created only while it has a follower, which is a subscription in the cluster to its `/trace/` or `/logging/` topic.
 * The rate is limited. After entries were dropped, the next one carries their number in `omitted`.
 */
export class FollowFeed {
  readonly #deps: FeedDeps;
  readonly #rateLimit: WindowLimit;
  #omittedCount = 0;

  constructor(deps: FeedDeps, perSecondMax: number) {
    this.#deps = deps;
    this.#rateLimit = new WindowLimit(perSecondMax, 1000);
  }

  get followers(): Followers {
    return this.#deps.bus.followers;
  }

  send(topic: string, create: () => object): void {
    if (!this.followers.matches(topic)) return;
    if (!this.#rateLimit.take(this.#deps.clock.now())) {
      this.#omit();
      return;
    }
    const entry = { ...create(), ...(this.#omittedCount === 0 ? {} : { omitted: this.#omittedCount }) };
    this.#omittedCount = 0;
    // Defer the publish, because the entry may have been logged from inside the bus or a link.
    this.#deps.clock.afterTurn(() => {
      try {
        this.#deps.bus.publish(topic, entry, untraced);
      } catch {
        // The bus has stopped or refuses the topic. Do not log this: the log line would come back here.
        this.#omit();
      }
    });
  }

  #omit(): void {
    this.#omittedCount += 1;
    telemetryMetrics.omitted.in(this.#deps.metrics).add();
  }
}

/** Publish options that exclude an event from tracing, so that publishing a span does not create another span. */
const untraced = { headers: { [traceTopicHeader]: '' } };
