/** How the holder of a stream that is not strict judges itself when the stream needs a home. `StrictEntry` does that for the others. */
import type { Logger } from '../../../core/logger.js';
import type { HeldStream } from './held-stream.js';
import type { OtherHolders } from './other-holders.js';

/** What a holder knows about itself. */
export interface Standing {
  readonly held: HeldStream;
  /** It was a complete copy at its last update. */
  readonly hasAll: boolean;
  /** Its time to wait for the other nodes of its last term is not over. */
  readonly mayWait: boolean;
}

/** False while another node should take over, and while this one waits for the other nodes of its last term. */
export function isBest({ held, hasAll, mayWait }: Standing, others: OtherHolders, logger: Logger): boolean {
  const { ids, away, better } = others;
  // The terms that name the partner may be lost.
  if (mayWait && held.isDamaged && ids.length === 0) return false;
  if (better.length > 0) return false;
  if (hasAll || away.length === 0) return true;
  if (mayWait) return false;
  const text = 'a stream goes on without a node that may have more records; they are added when it is back';
  logger.warn(text, { stream: held.row.stream, node: away.join(', ') });
  return true;
}

/** See `Term.isDoubtful`. */
export function mayLackRecords({ held, hasAll }: Standing, { ids, missing }: OtherHolders): boolean {
  const isAlone = ids.length === 0 || missing.length > 0;
  return isAlone && (held.hasLostEnd || (held.isDamaged && !hasAll));
}
