import type { Explanation } from '../../cluster/bus/explain.ts';
import { packageVersion } from '../../base/version.ts';
import type { NodeTotals, SimilarSubscription, SubscriptionSummary, SummaryQuery } from './api.ts';
import type { RunningParts } from '../assemble.ts';
import type { NodeEnvironment } from '../../host/environment.ts';
import type { NodeStats } from '../../host/commands/guest-node.ts';
import { readConnections } from '../guests/node-stats.ts';
import { updateInTurns } from '../../io/metrics/metric-updates.ts';
import { ProcessMetrics } from '../../io/metrics/process-metrics.ts';
import type { TopicMeter } from '../guests/topic-meter.ts';
import { compareWith } from './similar-subscriptions.ts';
import { TopRows } from './top-rows.ts';
import { visitInTurns } from '../../base/time/turns.ts';

/** The sources from which a node builds its responses to consoles. */
export interface SummarySources {
  readonly parts: RunningParts;
  readonly meter: TopicMeter;
  readonly environment: NodeEnvironment;
}

const matchesMax = 100;
const similarMax = 10;

/**
 * Reads the counters of a node for the console. Each list is limited to `rowsMax` rows, and prefers those that queue or
 * lose the most, or the busiest topics. `lanes` describes the event traffic to each peer.
 */
export async function readSummary(
  sources: SummarySources,
  query: SummaryQuery,
): Promise<NodeStats & { readonly totals: NodeTotals }> {
  const { parts, meter, environment } = sources;
  const { clock, metrics, processUsage } = environment;
  const rowsMax = Math.min(query.rowsMax, 100);
  const subscriptions = new TopRows<SubscriptionSummary>(rowsMax);
  let count = 0;
  await visitInTurns(clock, parts.bus.eachSubscription(), (one) => {
    count += 1;
    // The factor ranks by problem events first, and by received events only among equals.
    subscriptions.add(one, (one.queued + one.dropped + one.failed) * 1e12 + one.received);
  });
  const { links, lanes, ...rest } = readConnections(parts);
  const rates = await meter.readRates(rowsMax);
  await updateInTurns({ metrics, clock });
  return {
    ...rest,
    links: links.toSorted((left, right) => right.bufferedBytes - left.bufferedBytes).slice(0, rowsMax),
    lanes: lanes
      .toSorted((left, right) => Number(left.linked) - Number(right.linked) || right.heldBytes - left.heldBytes)
      .slice(0, rowsMax),
    subscriptions: subscriptions.rows.map((one) => Object.assign(one, { patterns: one.patterns.slice(0, 5) })),
    topics: rates.topics,
    totals: {
      nowMs: clock.now(),
      version: packageVersion,
      subscriptions: count,
      publishedPerSecond: rates.perSecond,
      metrics: metrics instanceof ProcessMetrics ? metrics.totals(query.metrics) : {},
      ...(processUsage === undefined ? {} : { process: processUsage() }),
    },
  };
}

/**
 * Explains which subscriptions and nodes would get an event on a topic, and adds the local subscriptions that nearly
 * match it.
 */
export async function explainWithSimilar(
  sources: SummarySources,
  topic: string,
): Promise<Explanation & { readonly similar: readonly SimilarSubscription[] }> {
  const explanation = sources.parts.bus.explain(topic);
  const matching = new Set(explanation.subscriptions.map(({ id }) => id));
  const matches: SimilarSubscription[] = [];
  const nearMisses: SimilarSubscription[] = [];
  const compare = compareWith(explanation.topic);
  await visitInTurns(sources.environment.clock, sources.parts.bus.eachSubscription(), (one) => {
    // For a match, only the counters are needed. Its patterns are already in the explanation.
    if (matching.has(one.id)) matches.push({ ...one, patterns: [] });
    else if (nearMisses.length < similarMax) nearMisses.push(...compare(one));
  });
  const similar = [...matches.slice(0, matchesMax), ...nearMisses];
  return { ...explanation, subscriptions: explanation.subscriptions.slice(0, matchesMax), similar };
}
