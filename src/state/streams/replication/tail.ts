/**
 * Handles the *tail* of a returning replica: its records from the *fork* on, the first sequence at which its log
 * differs from the leader's. The replica must truncate them before it can follow. If a writer may have got a receipt
 * for them, it first submits them to the leader, which appends them with new sequences.
 */
import { invariant } from '../../../base/assert.ts';
import { syncOf } from '../replication-settings.ts';
import { type Candidate, findConfirmedEnd, hasLeaderLostTail, isTailUnconfirmed } from '../machine/term-history.ts';
import { type ReplicationParts, updateBytes } from './replication-context.ts';
import type { LeaderStatus } from './replication-peer.ts';
import type { HeldRow, HeldStream } from './held-stream.ts';
import type { StrictEntry } from './strict-entry.ts';

/** The log message for each kind of tail. */
const tailMessages = {
  unconfirmed: 'records that never got a receipt were taken back',
  forked: 'a stream had two leaders; the records of this node were added with new sequences',
  lost: 'the disk of the leader of a stream had lost records; they were added again from this replica',
} as const;

/**
 * Determines why the leader does not have this node's records from `fork` on: they were never acknowledged
 * (`unconfirmed`), the stream had two leaders (`forked`), or the leader's disk has lost them (`lost`). A term is a
 * period with one leader and the same followers.
 */
function classifyTail(
  row: HeldRow,
  localHistory: Candidate,
  leader: LeaderStatus,
  fork: number,
): keyof typeof tailMessages {
  if (leader.id !== row.id) return 'forked';
  if (hasLeaderLostTail(localHistory, leader)) return 'lost';
  const isStrict = row.definition.strict === true && leader.isStrict;
  // Without `strict`, the tail counts as unconfirmed only if every write was synced, and the terms prove that it got no
  // receipt.
  if (!isStrict && !(syncOf(row.definition) === 'always' && isTailUnconfirmed(localHistory, leader))) return 'forked';
  return fork < findConfirmedEnd(localHistory, row.confirmed) ? 'lost' : 'unconfirmed';
}

/** The leader (`home`) that receives a tail, and the point at which the logs fork. */
interface Handover {
  readonly home: string;
  readonly status: LeaderStatus;
  readonly fork: number;
  /** This node's term history and the end of its log. */
  readonly own: Candidate;
  /** The registry entry. Set only for a strict stream, which never has two leaders. */
  readonly strict: StrictEntry | undefined;
  /** Throws if this replica has ended and must not continue. */
  readonly checkOpen: () => void;
}

/**
 * Truncates the tail, after submitting it to the leader if it may have been acknowledged. Resolves with false if the
 * whole replica must be deleted instead.
 */
export async function discardTail(held: HeldStream, handover: Handover, parts: ReplicationParts): Promise<boolean> {
  const { home: leader, status, fork, own, strict } = handover;
  const tail = classifyTail(held.row, own, status, fork);
  // Any other tail may have been acknowledged to a writer, so the leader must have it before it is truncated.
  if (tail === 'unconfirmed') {
    invariant(fork >= findConfirmedEnd(own, held.row.confirmed), 'that no confirmed record is taken back');
  } else await submitTail(held, handover, parts);
  // With `eventsPerTopic`, a record of the tail may have caused the deletion of an older one on its topic. Truncating
  // would not bring that one back, so the replica must be fetched anew.
  if (tail === 'unconfirmed' && held.row.definition.retention?.eventsPerTopic !== undefined) {
    // Change the replica id first, because the registry may still list it. After a crash, partly deleted files must not
    // count as the whole stream.
    await held.save({ holder: parts.newId() });
    return false;
  }
  await held.truncate(fork);
  const fields = { stream: held.row.stream, home: leader, from: fork, records: own.next - fork };
  parts.logger[tail === 'unconfirmed' ? 'info' : 'warn'](tailMessages[tail], fields);
  if (tail !== 'unconfirmed') strict?.reportMoved(leader, { first: fork, next: own.next });
  return true;
}

/** Sends the tail to the leader, which appends the records that it is missing. */
async function submitTail(held: HeldStream, handover: Handover, { store, peer }: ReplicationParts): Promise<void> {
  const { log, row, repairs } = held;
  const { home: leader, status, fork, checkOpen } = handover;
  const consumers = [...store.table(`consumers/${row.stream}`).entries()];
  const offer = { stream: row.stream, consumers, term: status.terms.at(-1)?.id ?? '', fork, terms: row.terms };
  const reader = repairs.readKept(fork);
  try {
    while (reader.position < log.end) {
      checkOpen();
      await peer(leader).merge({ ...offer, batches: await reader.next(updateBytes) });
    }
  } finally {
    reader.close();
  }
}
