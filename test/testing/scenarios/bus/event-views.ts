/**
 * Reads a bus's routing state for the `bus` and `events` simulation scenarios, whose checkers only expect an event
 * where its publisher knew of a subscriber. A generation is one process of a node, written as `NODE@EPOCH`.
 */
import { groupStrategies } from '../../../../src/cluster/bus/api.ts';
import type { BusLinkInfo } from '../../../../src/cluster/bus/link-info.ts';
import type { EventBus } from '../../../../src/cluster/bus/event-bus.ts';

/** The topics that events are published on. */
export const everyTopic: readonly string[] = ['/a', '/a/b', '/a/c', '/b/a', '/b/a/c', '/c/b/a', '/c/d', '/d'];

/**
 * Returns the lanes that a node would use for an event on a topic, for `BusChecker`. A lane is an ordered channel of
 * events to one node: `shared NODE` serves its ordinary subscriptions, and `lane N NODE` serves one lossless
 * subscription.
 */
export function knownLanes(bus: Pick<EventBus, 'explain'>, topic: string): ReadonlySet<string> {
  const known = new Set<string>();
  for (const { node, because } of bus.explain(topic).nodes) {
    for (const reason of because) known.add(`${/^lossless (lane \d+)/.exec(reason)?.[1] ?? 'shared'} ${node}`);
  }
  return known;
}

/** Returns the generations of the linked peers, as `NODE@EPOCH`. */
export function linkedGenerations(links: readonly Pick<BusLinkInfo, 'node' | 'epoch' | 'linked'>[]): readonly string[] {
  return links.filter(({ linked }) => linked).map(({ node, epoch }) => `${node}@${epoch}`);
}

/** Returns the generations of the linked peers that subscribe to any topic of the scenario. */
export function linkedTo(bus: EventBus): readonly string[] {
  const topics = [...everyTopic, ...groupStrategies.map((strategy) => `/group/${strategy}`)];
  const linkedCount = linkedGenerations(bus.links()).length;
  const generations = new Set<string>();
  // `explain` is costly, and the first topics usually cover all linked peers.
  for (const topic of topics) {
    if (generations.size === linkedCount) break;
    for (const generation of linkedGenerations(bus.explain(topic).nodes)) generations.add(generation);
  }
  return [...generations];
}
