import type { Copies } from '../../../host/copies.js';
import type { ResolvedBrokerLimits } from '../options.js';

/** How the cluster keeps sessions and retained messages. */
export interface SessionKeeping {
  readonly copies: 1 | 2 | 3;
  /** Halves of a partition cannot merge sessions without a loss: packet identifiers get mixed, and one of two retained messages is dropped. */
  readonly strict: boolean;
}

/** `nodeCopies` is the option `copies` of the node. The broker's own option comes first. */
export function toSessionKeeping(
  { sessionCopies }: Pick<ResolvedBrokerLimits, 'sessionCopies'>,
  nodeCopies: Copies | undefined,
): SessionKeeping {
  const copies = sessionCopies ?? nodeCopies ?? 2;
  return { copies, strict: nodeCopies !== undefined && copies > 1 };
}
