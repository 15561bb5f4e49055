import { mergePages, type SortedPage } from '../../../base/collections/sorted-pages.ts';
import type { SlotResponse, ListRequest } from '../machine/slot/commands.ts';
import type { BrokerCluster } from './broker-cluster.ts';

/**
 * A list for operators, of either all MQTT sessions or the retained messages of a filter. Its items are spread by hash
 * over _slots_, each owned by one broker, so a sorted page must be merged from all brokers.
 */
export interface SortedList<T> {
  readonly request: ListRequest;
  readonly keyOf: (item: T) => string;
  /** Converts the response of a node or slot to a page. Throws if the response is not a list of items. */
  readonly toPage: (response: SlotResponse) => SortedPage<T>;
}

/**
 * Yields the items after the key `request.after` in sorted pages. Each page takes one request to every broker. A slot
 * that is moving, or whose broker does not respond, is queried separately.
 */
export async function* readSorted<T>(
  cluster: BrokerCluster,
  { request, keyOf, toPage }: SortedList<T>,
): AsyncGenerator<readonly T[], void> {
  const { peers, outbox, allSlots } = cluster;
  for (let next: string | undefined = request.after; next !== undefined;) {
    const after: string = next;
    const nodes = [peers.self, ...peers.others.keys()];
    const replies = await Promise.all(nodes.map((node) => peers.request(node, { ...request, after })));
    // A reply lists in `confirmed` the slots that it covers, and has its page in `answers`.
    const covered = new Set(replies.flatMap((reply) => reply?.confirmed ?? []));
    const command =
      request.kind === 'sessions'
        ? ({ kind: 'list', clientId: undefined } as const)
        : ({ kind: 'read', filter: request.filter, after } as const);
    const uncoveredRequests = allSlots
      .filter((slot) => !covered.has(slot))
      .map((slot) => outbox.request([slot], command));
    const pages = [...replies.flatMap((reply) => reply?.answers ?? []), ...(await Promise.all(uncoveredRequests))].map(
      toPage,
    );
    const page: SortedPage<T> = mergePages(pages, keyOf);
    yield page.items.filter((item) => keyOf(item) > after);
    next = page.next;
  }
}
