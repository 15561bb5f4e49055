/**
 * An edge is a node or cluster in another place that is connected to a central cluster, its hub. A service on the other
 * side of that connection appears as a proxy instance (a registration of the service) in this cluster. These functions
 * name and recognize such instances.
 */

interface NamedInstance {
  readonly id: string;
  readonly tags: Readonly<Record<string, string>>;
}

/**
 * Returns the id and tags of the instance through which a cluster calls a service of an edge. The name `hub` stands for
 * the hub of this cluster. Callers select the instance by the tag `edge`.
 */
export function nameEdgeInstance(edge: string): NamedInstance {
  return { id: `edge.${edge}`, tags: { edge } };
}

/** Says whether calls to an instance leave this cluster. */
export function isEdgeInstance({ id, tags }: NamedInstance): boolean {
  return tags['edge'] !== undefined && id === `edge.${tags['edge']}`;
}
