import { mergePages, type SortedPage } from '../../../base/collections/sorted-pages.js';
import type { Answer, ListRequest } from '../machine/slot/commands.js';
import type { BrokerCluster } from './broker-cluster.js';

/** A list whose items are spread over all slots. */
export interface SortedList<T> {
  readonly request: ListRequest;
  readonly keyOf: (item: T) => string;
  /** Reads the answer of a node or of a slot. Throws if it has no items. */
  readonly toPage: (answer: Answer) => SortedPage<T>;
}

/** Yields the items after a key in sorted pages. Each page asks every broker once. A slot that moves, or is on an older broker, is asked by itself. */
export async function* readSorted<T>(
  cluster: BrokerCluster,
  { request, keyOf, toPage }: SortedList<T>,
): AsyncGenerator<readonly T[], void> {
  const { peers, outbox, allSlots } = cluster;
  for (let next: string | undefined = request.after; next !== undefined;) {
    const after: string = next;
    const nodes = [peers.self, ...peers.others.keys()];
    const replies = await Promise.all(nodes.map((node) => peers.ask(node, { ...request, after })));
    const covered = new Set(replies.flatMap((reply) => reply?.confirmed ?? []));
    const command =
      request.kind === 'sessions'
        ? ({ kind: 'list', clientId: undefined } as const)
        : ({ kind: 'read', filter: request.filter, after } as const);
    const rest = allSlots.filter((slot) => !covered.has(slot)).map((slot) => outbox.ask([slot], command));
    const pages = [...replies.flatMap((reply) => reply?.answers ?? []), ...(await Promise.all(rest))].map(toPage);
    const page: SortedPage<T> = mergePages(pages, keyOf);
    yield page.items.filter((item) => keyOf(item) > after);
    next = page.next;
  }
}
