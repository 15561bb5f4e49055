import type { NodeStats } from '../../host/commands/guest-node.ts';
import type { RunningParts } from '../assemble.ts';
import type { TopicMeter } from './topic-meter.ts';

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
    // The state of event delivery to each peer.
    lanes: bus.links(),
  };
}
