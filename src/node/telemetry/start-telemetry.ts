import type { ClusterBus } from '../../cluster/bus/cluster/create-cluster-bus.ts';
import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import type { Random } from '../../base/random.ts';
import type { Metrics } from '../../io/metrics/api.ts';
import { FollowFeed } from '../../host/follow-feed.ts';
import { NodeLogger } from './node-logger.ts';
import { NodeTracing } from './node-tracing.ts';
import { SdkSpans } from './sdk-spans.ts';
import type { Resolved } from '../../config/field.ts';
import type { telemetryFields } from './telemetry-options.ts';

const spansPerSecondMax = 2000;
const linesPerSecondMax = 200;

/**
 * Switches the tracing of a node and the publishing of its log lines on and off as followers come and go. A follower is
 * a subscription to `/trace/…` or `/logging/…` anywhere in the cluster. With the option `sdk`, tracing is always on.
 * The returned function switches both off.
 */
export function startTelemetry(
  bus: ClusterBus,
  {
    clock,
    random,
    logger,
    metrics,
  }: { readonly clock: Clock; readonly random: Random; readonly logger: Logger; readonly metrics: Metrics },
  { name, telemetry: { sdk, follow } }: { readonly name: string; readonly telemetry: Resolved<typeof telemetryFields> },
): () => void {
  const { followers } = bus;
  const [spanFeed, logFeed] = [spansPerSecondMax, linesPerSecondMax].map((perSecondMax) =>
    follow ? new FollowFeed({ bus, clock, metrics }, perSecondMax) : undefined,
  );
  const tracing = new NodeTracing({
    node: name,
    clock,
    random: random.fork('traces'),
    sdk: sdk ? new SdkSpans() : undefined,
    feed: spanFeed,
  });
  const setEnabled = (hasSpans: boolean, hasLines: boolean): void => {
    bus.setTracing(hasSpans ? tracing : undefined);
    if (!(logger instanceof NodeLogger)) return;
    logger.tracing = hasSpans ? tracing : undefined;
    logger.feed = hasLines ? logFeed : undefined;
  };
  setEnabled(sdk, false);
  if (follow) {
    followers.onChange = () => setEnabled(sdk || followers.hasPrefix('/trace/'), followers.hasPrefix('/logging/'));
  }
  return () => {
    followers.onChange = undefined;
    setEnabled(false, false);
  };
}
