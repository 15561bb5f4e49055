/** One node's subscription and routing state for one topic. */
export interface Interest {
  readonly node: string;
  readonly topic: string;
  /** True if the node has a subscription that matches the topic. */
  readonly wants: boolean;
  /** The other nodes to which this node would send an event on the topic. */
  readonly sendsTo: readonly string[];
}

/**
 * Checks at the end of a bus simulation that the nodes' routing tables have converged: each node must send a topic to
 * exactly the other nodes that subscribe to it. Returns one sentence for each difference.
 */
export function findInterestErrors(interests: readonly Interest[]): readonly string[] {
  return interests.flatMap(({ node, topic, sendsTo }) => {
    const subscribers = interests.filter((other) => other.topic === topic && other.node !== node && other.wants);
    const [actual, expected] = [sendsTo, subscribers.map((other) => other.node)].map((names) =>
      names.toSorted().join(' '),
    );
    return actual === expected ? [] : `${node} believes that ${actual} want ${topic}, not ${expected}`;
  });
}
