/**
 * Nodes of all releases form one cluster, so a feature may have to wait until all nodes have it, or go to one that has. A node shows what it can do
 * by a tag or a method of a service, or in the hello of its links. Versions are never compared, because several releases call themselves 0.1.0.
 *
 * The caller's list decides who counts. The instances of a service leave out the nodes that do not run it, and those whose table has not arrived.
 * The members include suspects, nodes of `scalebus/core` and nodes without a link. Guests are in neither list.
 */
import type { ServiceInstance } from '../cluster/rpc/api.js';

/** An instance of a service, or a member. */
type Candidate = { readonly node: string } | { readonly name: string };

/** Says whether one candidate has a capability. */
export type Capability<One> = (one: One) => boolean;

interface Hellos {
  findLink(name: string): { readonly peer: { readonly capabilities: ReadonlySet<string> } } | undefined;
}

const none: readonly string[] = [];

/** The node of each candidate that lacks a capability, in their order. If all have it, the list is empty and nothing is allocated. */
export function findLacking<One extends Candidate>(
  all: readonly One[],
  has: Capability<NoInfer<One>>,
): readonly string[] {
  return all.every(has) ? none : findCapable(all, (one) => !has(one));
}

/** The node of each candidate that has a capability, in their order. */
export function findCapable<One extends Candidate>(
  all: readonly One[],
  has: Capability<NoInfer<One>>,
): readonly string[] {
  return all.filter(has).map((one: Candidate) => ('node' in one ? one.node : one.name));
}

/** An instance has this tag, with any value. */
export function byTag(tag: string): Capability<Pick<ServiceInstance, 'tags'>> {
  return ({ tags }) => tag in tags;
}

/** An instance has this method. */
export function byMethod(method: string): Capability<{ readonly service: { readonly methods: object } }> {
  return ({ service }) => method in service.methods;
}

/** A member has named this capability in its hello. `unlinked` is the verdict on a member without a link, which includes this node. */
export function byHello(
  links: Hellos,
  capability: string,
  unlinked: 'capable' | 'lacking',
): Capability<{ readonly name: string }> {
  return ({ name }) => links.findLink(name)?.peer.capabilities.has(capability) ?? unlinked === 'capable';
}
