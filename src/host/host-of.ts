import { ClusterError } from '../base/errors.js';
import type { FeatureHost } from './feature.js';
import type { HostNode } from './host-node.js';

/** The field of `node.parts` that holds the host. The symbol is global, because a process may have loaded this package twice. */
export const hostKey: unique symbol = Symbol.for('scalebus.host');

/** The host of a node that a program has given. Throws `invalid-options` for a node that the program has made itself. */
export function hostOf({ parts }: Pick<HostNode, 'parts'>): FeatureHost {
  const holder: HostNode['parts'] & { readonly [hostKey]?: FeatureHost } = parts;
  const host = holder[hostKey];
  if (host === undefined) throw new ClusterError('invalid-options', 'give a node that createNode of this package made');
  return host;
}

/** The node as a built-in module must use it, so that its subscriptions do not count as the program's. */
export function toBuiltInNode(node: HostNode): HostNode {
  const holder: HostNode['parts'] & { readonly [hostKey]?: FeatureHost } = node.parts;
  return holder[hostKey] ?? node;
}

/** Returns a function that gives the one value of a node, and creates it at the first call. `name` must be unique. */
export function perNode<Value>(
  name: string,
  create: (host: FeatureHost) => Value,
): (node: Pick<HostNode, 'parts'>) => Value {
  return (node) => {
    const host = hostOf(node);
    return host.keep(name, () => create(host));
  };
}
