import type { BusApi } from '../../../cluster/bus/api.js';
import { LimitedLog } from '../../../base/limited-log.js';
import { busRootOf, findTenant, toOwnName } from '../../../base/tenant-names.js';
import { topicSegment } from '../../../base/topic.js';
import { perNode } from '../../../host/host-of.js';
import { traceTopicHeader } from '../../../io/metrics/tracing.js';
import type { Sinks } from '../../../state/sinks/api.js';
import { durablePublisherOf } from '../../../state/sinks/api/durable-publisher-of.js';

/** A command or a change of an alarm, for the history. */
export interface HistoryNote {
  readonly kind: 'command' | 'alarm';
  /** As the cluster has it. Without a device it is empty, behind the name of the tenant if there is one. */
  readonly product: string;
  readonly device: string | undefined;
  readonly timeMs: number;
  /** Of the command or the rule. */
  readonly name: string;
  readonly value: object;
  /** With it, the note waits for the history without a limit. A repetition has the same one. */
  readonly id?: string | undefined;
}

/** What notes need of their node. */
export interface NotesDeps {
  readonly bus: () => BusApi;
  readonly durablePublisher: Sinks | undefined;
  readonly log: Pick<LimitedLog, 'warn'>;
  /** True if other nodes may have a history that this one does not know. */
  readonly isOnElsewhere: () => boolean;
}

/** Like spans, such events reach only the patterns that name them. */
const headers = { [traceTopicHeader]: '' };

/**
 * Tells the history what has no event of its own. Outsiders cannot publish on these topics:
 *
 *     /scalebus/history/{product}/{device}/command
 *     /scalebus/history/{product}/{device}/alarm
 *     /scalebus/history/alarm
 */
export class HistoryNotes {
  readonly #deps: NotesDeps;
  #hasHistory: ((product: string) => boolean) | undefined;

  constructor(deps: NotesDeps) {
    this.#deps = deps;
  }

  /** False if it is certain that no product has a history. */
  get isOn(): boolean {
    return this.#hasHistory !== undefined || this.#deps.isOnElsewhere();
  }

  /** For the feature `history`. */
  switchOn(hasHistory: (product: string) => boolean): void {
    this.#hasHistory = hasHistory;
  }

  isRecorded(product: string): boolean {
    return this.#hasHistory?.(product) === true || this.#deps.isOnElsewhere();
  }

  /** Call it only if the product `isRecorded`. Resolves with false if the note should come again. Logs a failure, and never rejects. */
  async add({ kind, product, device, id, ...value }: HistoryNote): Promise<boolean> {
    const { bus, durablePublisher, log } = this.#deps;
    const below = device === undefined ? '' : `/${topicSegment(toOwnName(product))}/${topicSegment(device)}`;
    const topic = `${busRootOf(findTenant(product))}/scalebus/history${below}/${kind}`;
    const warn = (error: unknown): void => log.warn('the history lacks a command or an alarm', { topic, error });
    try {
      if (durablePublisher === undefined) {
        bus().publish(topic, value, { headers });
        return true;
      }
      const outcome = await (id === undefined
        ? durablePublisher.keep(topic, value, { headers })
        : durablePublisher.keepOutput(topic, value, { headers, id }).outcome);
      if (outcome.kind !== 'kept') warn(outcome.error);
      return outcome.kind !== 'retry';
    } catch (error) {
      warn(error);
      return true;
    }
  }
}

/** The notes of a node. */
export const historyNotesOf = perNode('notes for the history', (host) => {
  const { logger, clock } = host.environment;
  return new HistoryNotes({
    bus: () => host.bus,
    durablePublisher: durablePublisherOf(host),
    log: new LimitedLog(logger, clock),
    // A node without a data folder cannot have the option `history`.
    isOnElsewhere: () => host.storage === undefined && host.clusterParts.rpc.instances('scalebus.history').length > 0,
  });
});
