import type { Clock } from '../../base/clock.js';
import { ClusterError, withoutCode } from '../../base/errors.js';
import { isBadMessage } from '../../base/failures.js';
import type { Logger } from '../../base/logger.js';
import { endTurnWith } from '../../base/time/slices.js';
import { endsInTime } from '../../base/time/waiting.js';
import type { BacklogEvent, KeptEvent } from './api.js';
import { leaveAll } from './backlogs.js';
import type { LeftEvents } from './sinks-contract.js';

/** What the batches need. */
export interface BacklogBatchesDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  /** The node of a sink that an event goes to; `undefined` if no node runs it. */
  readonly findNode: (id: string, event: BacklogEvent) => string | undefined;
  /** Calls `take` of that node. */
  readonly sendTo: (node: string, id: string, events: readonly KeptEvent[]) => Promise<LeftEvents>;
  readonly takeHere: (id: string, event: KeptEvent) => Promise<unknown>;
}

/** Below the deadline of the call, so that the leader learns which events the sink has. */
const answerMs = 2000;
/** The events that a sink gets in one turn. */
const sliceEventsMax = 500;

/** Brings the events of a backlog to their sink. A sink that refuses one event of a turn also refuses the later ones. */
export class BacklogBatches {
  readonly #deps: BacklogBatchesDeps;
  /** The sinks that have not answered for all events of their last batch. */
  readonly #busy = new Set<string>();

  constructor(deps: BacklogBatchesDeps) {
    this.#deps = deps;
  }

  /** See `BacklogsDeps.deliver`. */
  async deliver(id: string, events: readonly BacklogEvent[]): Promise<LeftEvents> {
    const { findNode, sendTo } = this.#deps;
    const nodes = events.map((event) => findNode(id, event));
    const calls = Array.from(new Set(nodes), async (node): Promise<LeftEvents> => {
      const places = [...nodes.keys()].filter((at) => nodes[at] === node);
      const own = events.filter((_, at) => nodes[at] === node);
      const { indexes, cause } = await (node === undefined
        ? leaveAll(own, 'no node runs it')
        : sendTo(node, id, own).catch((error: unknown) => leaveAll(own, error)));
      return { indexes: indexes.flatMap((at) => places[at] ?? []), cause };
    });
    const answers = await Promise.all(calls);
    const cause = answers.find(({ indexes }) => indexes.length > 0)?.cause;
    return { indexes: answers.flatMap(({ indexes }) => indexes), cause };
  }

  /** Gives events to a sink of this node. A refusal can come late, so a slice begins only when the sink has all of the one before it. */
  async take(id: string, events: readonly KeptEvent[]): Promise<LeftEvents> {
    const { clock } = this.#deps;
    const untilMs = clock.now() + answerMs;
    for (let start = 0; ; start += sliceEventsMax) {
      const leftMs = untilMs - clock.now();
      const end = Math.min(start + sliceEventsMax, events.length);
      const { indexes, cause } = await this.#takeSlice(id, events.slice(start, end), leftMs);
      // The next slice must have as much time as this one took, or the sink would seem stuck.
      if (end === events.length || indexes.length > 0 || untilMs - clock.now() <= leftMs / 2) {
        return { indexes: [...indexes.map((at) => start + at), ...[...events.keys()].slice(end)], cause };
      }
      await new Promise<void>((resolve) => endTurnWith(clock, resolve));
    }
  }

  async #takeSlice(id: string, events: readonly KeptEvent[], waitMs: number): Promise<LeftEvents> {
    const { clock, logger, takeHere } = this.#deps;
    let cause = 'it does not answer in time';
    // The repetitions of a batch that hangs would pile up.
    if (this.#busy.has(id)) return leaveAll(events, cause);
    const left = new Set(events.keys());
    const takes = events.map(async (event, at) => {
      try {
        await takeHere(id, event);
      } catch (thrown) {
        const error = ClusterError.from(thrown, 'internal');
        if (!isBadMessage(error)) return void (cause = withoutCode(error.message));
        logger.warn('an event of a backlog can never be stored', { taker: id, topic: event.topic, error });
      }
      return left.delete(at);
    });
    this.#busy.add(id);
    const ended = Promise.all(takes).finally(() => this.#busy.delete(id));
    await endsInTime(clock, Math.max(0, waitMs), ended);
    return { indexes: [...left], cause: left.size === 0 ? undefined : cause };
  }
}
