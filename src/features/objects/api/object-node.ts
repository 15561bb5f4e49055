import { assert } from '../../../base/assert.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import type { ObjectNode } from '../api.ts';

/** Returns the node that the program has, which methods get as `object.node`. The node passes itself when it is created. */
export function objectNodeOf(host: FeatureHost, node?: ObjectNode): ObjectNode {
  return host.keep('node of the program', () => {
    assert(node !== undefined, 'the node has not passed itself');
    return node;
  });
}
