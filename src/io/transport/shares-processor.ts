import type { Socket } from 'node:net';
import { availableParallelism } from 'node:os';
import { isLoopbackHost } from '../../base/address.ts';

/**
 * True if this process has a single processor and the other end of the socket is on the same machine, so that the two
 * probably take turns. A container with an address of its own counts as another machine.
 */
export function sharesProcessor(
  { localAddress, remoteAddress }: Pick<Socket, 'localAddress' | 'remoteAddress'>,
  processors: number = availableParallelism(),
): boolean {
  return processors === 1 && (remoteAddress === localAddress || isLoopbackHost(remoteAddress ?? ''));
}
