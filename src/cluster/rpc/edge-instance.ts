/** What names an instance of a service. */
interface NamedInstance {
  readonly id: string;
  readonly tags: Readonly<Record<string, string>>;
}

/** Names the instance by which a cluster calls a service of an edge; `hub` stands for the hub of this cluster. Callers select it by the tag `edge`. */
export function nameEdgeInstance(edge: string): NamedInstance {
  return { id: `edge.${edge}`, tags: { edge } };
}

/** Says whether calls to an instance leave this cluster. */
export function isEdgeInstance({ id, tags }: NamedInstance): boolean {
  return tags['edge'] !== undefined && id === `edge.${tags['edge']}`;
}
