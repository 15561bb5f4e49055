import type { Interaction } from '../api.ts';
import * as frame from './frame.ts';

/** The frame type that opens a stream, for each of RSocket's four interaction models. */
export const requestTypes: Readonly<Record<Interaction, number>> = {
  response: frame.typeRequestResponse,
  'fire-and-forget': frame.typeRequestFnf,
  stream: frame.typeRequestStream,
  channel: frame.typeRequestChannel,
};

/** The interaction of a request's frame type. `type` MUST be one of `requestTypes`. */
export function interactionOf(type: number): Interaction {
  if (type === frame.typeRequestResponse) return 'response';
  if (type === frame.typeRequestFnf) return 'fire-and-forget';
  return type === frame.typeRequestStream ? 'stream' : 'channel';
}

/**
 * Clamps credit (RSocket's request-n, the number of items that may be sent) to what a frame can carry: an integer from
 * 1 to 2^31-1.
 */
export function toCredit(credit: number): number {
  return Math.max(1, Math.min(Math.floor(credit), frame.int31Max));
}
