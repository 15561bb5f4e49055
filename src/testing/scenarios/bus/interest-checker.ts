/** What one node knows about one topic. */
export interface Interest {
  readonly node: string;
  readonly topic: string;
  /** It has a subscription for the topic. */
  readonly wants: boolean;
  /** The other nodes to which it would send an event of the topic. */
  readonly sendsTo: readonly string[];
}

/** Where a node's belief about who wants a topic is not the truth. */
export function findInterestFaults(interests: readonly Interest[]): readonly string[] {
  return interests.flatMap(({ node, topic, sendsTo }) => {
    const wanting = interests.filter((other) => other.topic === topic && other.node !== node && other.wants);
    const [known, expected] = [sendsTo, wanting.map((other) => other.node)].map((names) => names.toSorted().join(' '));
    return known === expected ? [] : `${node} believes that ${known} want ${topic}, not ${expected}`;
  });
}
