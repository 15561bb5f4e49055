/**
 * Gives access to a node's *host* from its public object. The host is the internal `FeatureHost`, which has the node's
 * options, environment and features.
 */
import { ClusterError } from '../base/errors.ts';
import type { FeatureHost } from './feature.ts';
import type { HostNode } from './host-node.ts';

/**
 * The field of `node.parts` that holds the host. The symbol is global, because a process may have loaded this package
 * twice.
 */
export const hostKey: unique symbol = Symbol.for('scalebus.host');

/**
 * Returns the host of a node passed in by the application. Throws `invalid-options` for a node object that the
 * application built itself.
 */
export function hostOf({ parts }: Pick<HostNode, 'parts'>): FeatureHost {
  const holder: HostNode['parts'] & { readonly [hostKey]?: FeatureHost } = parts;
  const host = holder[hostKey];
  if (host === undefined) throw new ClusterError('invalid-options', 'give a node that createNode of this package made');
  return host;
}

/**
 * Returns the node's host, or the node itself if it has none. Built-in modules must use the result instead of the
 * public object, so that their subscriptions do not count as the application's.
 */
export function toBuiltInNode(node: HostNode): HostNode {
  const holder: HostNode['parts'] & { readonly [hostKey]?: FeatureHost } = node.parts;
  return holder[hostKey] ?? node;
}

/**
 * Defines a per-node singleton. The returned function creates the value on its first call for a node. `name` must be
 * unique.
 */
export function perNode<Value>(
  name: string,
  create: (host: FeatureHost) => Value,
): (node: Pick<HostNode, 'parts'>) => Value {
  return (node) => {
    const host = hostOf(node);
    return host.keep(name, () => create(host));
  };
}
