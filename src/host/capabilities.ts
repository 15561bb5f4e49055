/**
 * Capability detection. Nodes of different releases can form one cluster, so a feature may have to wait until all nodes
 * support it, or choose a node that does. A node advertises a capability by a tag or method of a service, or in the
 * *hello* message with which it opens a link to another node. Versions are never compared, because several releases
 * call themselves 0.1.0.
 *
 * The caller passes the candidates, usually one of two lists. The instances of a service omit nodes that do not run it,
 * and nodes whose list of services has not arrived yet. The members of the cluster include nodes that are suspected to
 * be dead, minimal nodes (`scalebus/core`) and nodes without a link. Guests, which connect without joining the cluster,
 * are in neither list.
 */
import type { ServiceInstance } from '../cluster/rpc/api.ts';

/** An instance of a service, or a member. */
type Candidate = { readonly node: string } | { readonly name: string };

/** Says whether one candidate has a capability. */
export type Capability<One> = (one: One) => boolean;

interface LinkLookup {
  findLink(name: string): { readonly peer: { readonly capabilities: ReadonlySet<string> } } | undefined;
}

const none: readonly string[] = [];

/**
 * Returns the node names of the candidates without the capability, in their order. Allocates nothing if all have it.
 */
export function findMissingCapability<One extends Candidate>(
  candidates: readonly One[],
  hasCapability: Capability<NoInfer<One>>,
): readonly string[] {
  return candidates.every(hasCapability) ? none : findCapable(candidates, (one) => !hasCapability(one));
}

/** Returns the node names of the candidates with the capability, in their order. */
export function findCapable<One extends Candidate>(
  candidates: readonly One[],
  hasCapability: Capability<NoInfer<One>>,
): readonly string[] {
  return candidates.filter(hasCapability).map((one: Candidate) => ('node' in one ? one.node : one.name));
}

/** Matches an instance that has this tag, with any value. */
export function byTag(tag: string): Capability<Pick<ServiceInstance, 'tags'>> {
  return ({ tags }) => tag in tags;
}

/** Matches an instance that has this method. */
export function byMethod(method: string): Capability<{ readonly service: { readonly methods: object } }> {
  return ({ service }) => method in service.methods;
}

/**
 * Matches a member that advertised this capability in its hello. `ifUnlinked` is the result for a member without a
 * link, which includes this node.
 */
export function byHello(
  links: LinkLookup,
  capability: string,
  ifUnlinked: 'capable' | 'lacking',
): Capability<{ readonly name: string }> {
  return ({ name }) => links.findLink(name)?.peer.capabilities.has(capability) ?? ifUnlinked === 'capable';
}
