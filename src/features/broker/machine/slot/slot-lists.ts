import { mergeKeys } from '../../../../base/collections/sorted-pages.ts';
import { matchesFilter } from '../../../../io/mqtt/machine/topic-filter.ts';
import type { BrokerSlot } from './broker-slot.ts';
import type { SlotResponse, ClientSummary, ListRequest, PeerReply } from './commands.ts';

/**
 * Reads one sorted page of sessions or retained messages, for the lists that operators request. They are spread by hash
 * over _slots_, and this merges all slots of this node. The reply names those slots in `confirmed`, so that the caller
 * can query the others. Its `next` is the key after which the next page begins, or `undefined` at the end.
 *
 * The work is bounded, so a page may be empty although more follow.
 */
export function readSlots(slots: readonly BrokerSlot[], request: ListRequest): PeerReply {
  const response = request.kind === 'sessions' ? readSessions(slots, request.after) : readMessages(slots, request);
  return { confirmed: slots.map(({ journal }) => journal.slot), answers: [response] };
}

function readSessions(slots: readonly BrokerSlot[], after: string): SlotResponse {
  const firstIds = findFirstIds(slots, after);
  const clients: ClientSummary[] = [];
  let size = 0;
  for (const [index, [clientId, slot]] of firstIds.entries()) {
    for (const client of slot.list(clientId)) {
      clients.push(client);
      size += client.subscriptions.reduce((sum, { length }) => sum + length, clientId.length);
    }
    if (size >= pageBytes || index === itemsMax - 1) return { kind: 'sessions', clients, next: clientId };
  }
  return { kind: 'sessions', clients, next: undefined };
}

/**
 * Returns the first `itemsMax` client ids after `after`. Slots do not keep sessions in order, so this sorts only the
 * ids that may still be among the first.
 */
function findFirstIds(slots: readonly BrokerSlot[], after: string): readonly (readonly [string, BrokerSlot])[] {
  let candidates: (readonly [string, BrokerSlot])[] = [];
  let cutoffId: string | undefined;
  const sortAndTruncate = (): void => {
    candidates = candidates.toSorted(([one], [other]) => (one < other ? -1 : 1)).slice(0, itemsMax);
    cutoffId = candidates[itemsMax - 1]?.[0];
  };
  for (const slot of slots) {
    for (const clientId of slot.clients.all.keys()) {
      if (clientId <= after || (cutoffId !== undefined && clientId > cutoffId)) continue;
      if (candidates.push([clientId, slot]) === 2 * itemsMax) sortAndTruncate();
    }
  }
  sortAndTruncate();
  return candidates;
}

function readMessages(
  slots: readonly BrokerSlot[],
  { filter, after }: ListRequest & { kind: 'messages' },
): SlotResponse {
  const messages: Uint8Array[] = [];
  let size = 0;
  let visited = 0;
  const topics = mergeKeys(slots, after, ({ retained }, last, count) => retained.topicsAfter(filter, last, count));
  for (const [topic, { retained }] of topics) {
    const message = matchesFilter(filter, topic) ? retained.find(topic) : undefined;
    if (message !== undefined) messages.push(message);
    size += message?.length ?? 0;
    visited += 1;
    if (size >= pageBytes || messages.length === itemsMax || visited === visitedMax) {
      return { kind: 'page', messages, next: topic };
    }
  }
  return { kind: 'page', messages, next: undefined };
}

const itemsMax = 500;
const pageBytes = 524_288;
const visitedMax = 5000;
