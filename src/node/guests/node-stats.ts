import type { SubscriptionInfo } from '../../cluster/bus/event-bus.js';
import type { BusLinkInfo } from '../../cluster/bus/link-info.js';
import type { RunningParts } from '../assemble.js';
import type { TopicMeter, TopicRate } from './topic-meter.js';

/** The counters of a node, as `scalebus top` shows them. */
export interface NodeStats {
  readonly name: string;
  readonly members: readonly { readonly name: string; readonly status: string; readonly address: string }[];
  readonly links: readonly { readonly peer: string; readonly role: string; readonly bufferedBytes: number }[];
  readonly lanes: readonly BusLinkInfo[];
  readonly subscriptions: readonly SubscriptionInfo[];
  readonly topics: readonly TopicRate[];
}

/** Reads a node's counters. */
export function readStats(parts: RunningParts, meter: TopicMeter): NodeStats {
  return { ...readConnections(parts), subscriptions: parts.bus.subscriptions(), topics: meter.read() };
}

/** Reads what a node knows about the other nodes. */
export function readConnections({ membership, links, bus }: RunningParts): Omit<NodeStats, 'subscriptions' | 'topics'> {
  return {
    name: membership.self.name,
    members: membership.members().map(({ name, status, address }) => ({ name, status, address })),
    links: links
      .links()
      .map((link) => ({ peer: link.peer.name, role: link.peer.role, bufferedBytes: link.bufferedBytes })),
    lanes: bus.links(),
  };
}
