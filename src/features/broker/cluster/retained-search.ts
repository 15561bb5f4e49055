import type { Clock } from '../../../base/clock.ts';
import { nextTurn } from '../../../base/time/waiting.ts';
import type { Matches, SlotResponse } from '../machine/slot/commands.ts';
import type { BrokerCluster } from './broker-cluster.ts';
import { quietMs } from './retained-writes.ts';
import { findMissingSlots } from './slot-bits.ts';

/** The slots that a new subscription must look at. */
export interface SearchResult {
  /** The slots that have a matching message. */
  readonly matching: readonly number[];
  /** The slots for which no broker has responded. The caller must probe them, which waits until they have an owner. */
  readonly unknown: readonly number[];
}

/**
 * Finds the _slots_, the partitions of the cluster's retained messages, that have a message for a filter with
 * wildcards. It first waits until all brokers have stored the retained messages that they have published so far. Then
 * each broker searches one index of all its slots. The filters of one turn of the event loop share these requests.
 *
 * A broker that has stored no retained message for `quietMs` searches immediately. If all brokers do so and respond well
 * within that time, every earlier message was stored before the first search began, and one round of requests is enough.
 *
 * The results count only if every broker has responded, because without strict replication, a broker may still claim
 * a slot that a silent one has just taken over.
 */
export class RetainedSearch {
  readonly #cluster: BrokerCluster;
  readonly #clock: Clock;
  /** The filters of this turn, and the responses that they will get. */
  #batch: { readonly filters: string[]; readonly responses: Promise<readonly Matches[]> } | undefined;

  /** Until this time, the first round has no filters, because its searches were recently wasted. */
  #twoRoundsUntil = Number.NEGATIVE_INFINITY;

  constructor(cluster: BrokerCluster, clock: Clock) {
    this.#cluster = cluster;
    this.#clock = clock;
  }

  async find(filter: string): Promise<SearchResult> {
    if (this.#batch === undefined || this.#batch.filters.length >= filtersMax) {
      const filters: string[] = [];
      this.#batch = { filters, responses: this.#search(filters) };
    }
    const at = this.#batch.filters.push(filter) - 1;
    const responses = await this.#batch.responses;
    const { allSlots } = this.#cluster;
    if (responses.some(({ slotsByFilter }) => slotsByFilter[at] === undefined)) {
      return { matching: [], unknown: allSlots };
    }
    const served = responses.map(({ servedSlots }) => servedSlots);
    return {
      matching: responses.flatMap(({ slotsByFilter }) => slotsByFilter[at] ?? []),
      unknown: findMissingSlots(served, allSlots.length),
    };
  }

  /** Returns the responses of all brokers, or none if one of them is silent. */
  async #search(filters: readonly string[]): Promise<readonly Matches[]> {
    const { peers, retainedWrites } = this.#cluster;
    await nextTurn(this.#clock);
    if (this.#batch?.filters === filters) this.#batch = undefined;
    const startedAt = this.#clock.now();
    const triesOneRound = startedAt >= this.#twoRoundsUntil;
    const first = await retainedWrites.whenAllStored(triesOneRound ? filters : []);
    // The margin allows for clocks that run at different speeds.
    if (first.every(isMatches) && this.#clock.now() - startedAt < 0.9 * quietMs) return first;
    if (triesOneRound) this.#twoRoundsUntil = this.#clock.now() + twoRoundsMs;
    if (first.includes(undefined)) return [];
    const nodes = [peers.self, ...peers.others.keys()];
    const replies = await Promise.all(nodes.map((node) => peers.request(node, { kind: 'search', filters })));
    const responses = replies.map((reply) => reply?.answers[0]);
    return responses.every(isMatches) ? responses : [];
  }
}

function isMatches(response: SlotResponse | undefined): response is Matches {
  return response?.kind === 'matches';
}

/** Maximum number of filters in a request, which keeps it below a megabyte. */
const filtersMax = 256;
/** Time for which searches take two rounds after one round was not enough. */
const twoRoundsMs = 5000;
