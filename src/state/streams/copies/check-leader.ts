import { ClusterError } from '../../../base/errors.js';
import { within } from '../../../base/time/waiting.js';
import type { CopyParts } from './copy-context.js';
import type { HeldRow } from './held-stream.js';

/** Who can tell the leader of a strict stream that it has no successor. */
export interface Witnesses {
  /** The followers that the registry lists. Empty while the leader does not know them for sure. */
  readonly copies: readonly string[];
  /** Asks the registry. */
  readonly isReplaced: () => Promise<boolean>;
}

const answerMs = 5000;

/**
 * Rejects with `unavailable` if another node may have given a receipt. A leader that was paused or partitioned does not notice its successor, and
 * would take its own end for that of the stream. A successor is a listed follower and is entered in the registry, so either of them is proof enough.
 */
export async function checkLeader(row: HeldRow, { copies, isReplaced }: Witnesses, parts: CopyParts): Promise<void> {
  const { stream, id } = row;
  const askCopies = async (): Promise<boolean> => {
    const answers = await Promise.all(copies.map((node) => parts.peer(node).status({ stream, id })));
    const follows = answers.map((status) => {
      return status.kind === 'holder' && row.terms.some((term) => term.id === status.terms.at(-1)?.id);
    });
    return copies.length > 0 && !follows.includes(false);
  };
  const proofs = [askCopies(), isReplaced().then((is) => !is)].map(async (isLeader) => {
    if (!(await isLeader)) throw new ClusterError('conflict', 'another node may have taken over');
  });
  try {
    await within(parts.clock, answerMs, Promise.any(proofs));
  } catch (cause) {
    const text = `node ${parts.self} may not be the leader of stream ${stream} any more, so it does not know the end: read again`;
    throw new ClusterError('unavailable', text, { cause });
  }
}
