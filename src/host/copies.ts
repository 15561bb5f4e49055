import { readField } from '../base/errors.js';
import type { HostNode } from './host-node.js';
import { hostOf } from './host-of.js';

/** The values of the node option `copies` that turn replication on. */
export type Copies = 2 | 3;

/**
 * All values of the node option `copies`. With any of them, an acknowledgement waits for the sinks. With 1, data is
 * stored as it is without the option.
 */
export type CopiesOption = 1 | Copies;

/** The option `copies` of a node. */
export function copiesOptionOf(node: Pick<HostNode, 'parts'>): CopiesOption | undefined {
  const copies = readField(hostOf(node).options, 'copies');
  return copies === 1 || copies === 2 || copies === 3 ? copies : undefined;
}

/**
 * The replication factor of a node: the default for all data that it defines or stores. If undefined, each feature uses
 * its own default.
 */
export function copiesOf(node: Pick<HostNode, 'parts'>): Copies | undefined {
  const copies = copiesOptionOf(node);
  return copies === 1 ? undefined : copies;
}

/** The option `lingerMax` of a node. */
export function lingerMaxMsOf(node: Pick<HostNode, 'parts'>): number {
  const lingerMaxMs = readField(hostOf(node).options, 'lingerMaxMs');
  return typeof lingerMaxMs === 'number' ? lingerMaxMs : 0;
}
